# promtool test rules alerts_test.yml
#
# A handler's counters appear with its first message, at 1 for that outcome and at 0 for the others. The purge counter
# appears at 0 when `purge_every` starts, and otherwise with the first purge. A restart resets them all.
rule_files: [alerts.yml]
evaluation_interval: 5m
tests:
  - name: Alerts fire above 10% failures and 50% duplicates
    interval: 1m
    input_series:
      - { series: 'idempotent_messages_total{consumer="healthy", outcome="processed"}', values: 0+60x60 }
      - { series: 'idempotent_messages_total{consumer="healthy", outcome="failed"}', values: 0+5x60 }
      - { series: 'idempotent_messages_total{consumer="healthy", outcome="duplicate"}', values: 0+40x60 }
      - { series: 'idempotent_messages_total{consumer="faulty", outcome="processed"}', values: 0+10x60 }
      - { series: 'idempotent_messages_total{consumer="faulty", outcome="failed"}', values: 0+20x60 }
      - { series: 'idempotent_messages_total{consumer="faulty", outcome="replayed"}', values: 0+70x60 }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - { labels: 'ALERTS{alertname="MessagesFail", alertstate="firing", consumer="faulty"}', value: 1 }
          - { labels: 'ALERTS{alertname="DuplicatesRise", alertstate="firing", consumer="faulty"}', value: 1 }

  - name: One of a consumer's two senders repeats, and the total stays under 50%
    interval: 1m
    input_series:
      - { series: 'idempotent_messages_total{consumer="pay", sender="big", outcome="processed"}', values: 0+90x60 }
      - { series: 'idempotent_messages_total{consumer="pay", sender="small", outcome="processed"}', values: 0+2x60 }
      - { series: 'idempotent_messages_total{consumer="pay", sender="small", outcome="duplicate"}', values: 0+8x60 }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - { labels: 'ALERTS{alertname="DuplicatesRise", alertstate="firing", consumer="pay", sender="small"}', value: 1 }

  - name: A handler was renamed after a week
    interval: 5m
    input_series:
      - { series: 'idempotent_messages_total{consumer="steady", outcome="processed"}', values: 0+5x2100 }
      - { series: 'idempotent_messages_total{consumer="old", outcome="processed"}', values: 0+5x2016 }
      - { series: 'idempotent_messages_total{consumer="new", outcome="processed"}', values: _x2016 0+5x84 }
      - { series: 'idempotent_purges_total{}', values: 0+1x2100 }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 7d2h
        exp_samples:
          - { labels: 'ALERTS{alertname="ConsumerSilent", alertstate="firing", consumer="old"}', value: 1 }

  - name: Cancelled deliveries count as failures, and 2% of them are too few
    interval: 1m
    input_series:
      - { series: 'idempotent_messages_total{consumer="all", outcome="processed"}', values: _x3 0x21 _ 0x20 }
      - { series: 'idempotent_messages_total{consumer="all", outcome="failed"}', values: _x3 0x21 _ 0x20 }
      - { series: 'idempotent_messages_total{consumer="all", outcome="cancelled"}', values: _x3 1+100x21 _ 1+100x20 }
      - { series: 'idempotent_messages_total{consumer="few", outcome="processed"}', values: _x3 1+98x21 _ 1+98x20 }
      - { series: 'idempotent_messages_total{consumer="few", outcome="failed"}', values: _x3 0x21 _ 0x20 }
      - { series: 'idempotent_messages_total{consumer="few", outcome="cancelled"}', values: _x3 0+2x21 _ 0+2x20 }
      - { series: 'idempotent_messages_total{consumer="both", outcome="processed"}', values: _x3 1+86x21 _ 1+86x20 }
      - { series: 'idempotent_messages_total{consumer="both", outcome="failed"}', values: _x3 0+7x21 _ 0+7x20 }
      - { series: 'idempotent_messages_total{consumer="both", outcome="cancelled"}', values: _x3 0+7x21 _ 0+7x20 }
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[45m])
        eval_time: 45m
        exp_samples:
          - { labels: '{alertname="MessagesFail", alertstate="firing", consumer="all"}', value: 1 }
          - { labels: '{alertname="MessagesFail", alertstate="firing", consumer="both"}', value: 1 }

  - name: No alert fires on a healthy service's first day
    interval: 1h
    input_series:
      - { series: 'idempotent_messages_total{job="hourly"}', values: 1+60x26 }
      - { series: 'idempotent_purges_total{job="hourly"}', values: 0 0+1x25 }
      - { series: 'idempotent_messages_total{job="twice a day"}', values: 1+60x26 }
      - { series: 'idempotent_purges_total{job="twice a day"}', values: 0x12 1x11 2x1 }
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[26h])
        eval_time: 26h
        exp_samples: []

  - name: No alert fires for a service that purges hourly, and is deployed after 45 minutes and then every 90
    interval: 15m
    input_series:
      - series: idempotent_messages_total{job="deployed"}
        values: >-
          1+15x2
          1+15x5 1+15x5 1+15x5 1+15x5 1+15x5 1+15x5
          1+15x5 1+15x5 1+15x5 1+15x5 1+15x5 1+15x5
          1+15x5 1+15x5 1+15x5 1+15x5 1+15x5 1+15x5
      - series: idempotent_purges_total{job="deployed"}
        values: >-
          0x2
          0x4 1 0x4 1 0x4 1 0x4 1 0x4 1 0x4 1
          0x4 1 0x4 1 0x4 1 0x4 1 0x4 1 0x4 1
          0x4 1 0x4 1 0x4 1 0x4 1 0x4 1 0x4 1
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[27h])
        eval_time: 27h
        exp_samples: []

  - name: No alert fires for a service that only calls `purge_in` every hour, for one tenant or for three
    interval: 1h
    input_series:
      - { series: 'idempotent_messages_total{job="one tenant"}', values: 1+60x50 }
      - { series: 'idempotent_purges_total{job="one tenant"}', values: _ 1+1x49 }
      - { series: 'idempotent_messages_total{job="three tenants"}', values: 1+60x50 }
      - { series: 'idempotent_purges_total{job="three tenants"}', values: _ 3+3x49 }
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[50h])
        eval_time: 50h
        exp_samples: []

  - name: A service that never purges is reported after a day, and one that stops after two
    interval: 1h
    input_series:
      - { series: 'idempotent_messages_total{job="healthy"}', values: 1+60x60 }
      - { series: 'idempotent_purges_total{job="healthy"}', values: 0+1x60 }
      - { series: 'idempotent_messages_total{job="never starts"}', values: 1+60x60 }
      - { series: 'idempotent_messages_total{job="always fails"}', values: 1+60x60 }
      - { series: 'idempotent_purges_total{job="always fails"}', values: 0x60 }
      - { series: 'idempotent_messages_total{job="stops"}', values: 1+60x60 }
      - { series: 'idempotent_purges_total{job="stops"}', values: 0+1x3 3x56 }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1d2h
        exp_samples:
          - { labels: 'ALERTS{alertname="NobodyPurges", alertstate="firing", job="never starts"}', value: 1 }
          - { labels: 'ALERTS{alertname="NobodyPurges", alertstate="firing", job="always fails"}', value: 1 }
      - expr: ALERTS{alertstate="firing", job=~"healthy|stops"}
        eval_time: 2d3h
        exp_samples:
          - { labels: 'ALERTS{alertname="NobodyPurges", alertstate="firing", job="stops"}', value: 1 }

  - name: No alert fires for probes after each of many failed messages, whether they run or are duplicates
    interval: 1m
    input_series:
      - { series: 'idempotent_messages_total{consumer="pay", outcome="processed"}', values: 0+100x60 }
      - { series: 'idempotent_messages_total{consumer="pay", outcome="failed"}', values: 0+5x60 }
      - { series: 'idempotent_messages_total{consumer="probe", outcome="processed"}', values: 0+1x60 }
      - { series: 'idempotent_messages_total{consumer="probe", outcome="duplicate"}', values: 0+4x60 }
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 1h
        exp_samples: []

  - name: No alert fires for the probes of a three-minute outage
    interval: 1m
    input_series:
      - { series: 'idempotent_messages_total{consumer="probe", outcome="failed"}', values: _x8 60 120 180x20 }
      - { series: 'idempotent_messages_total{consumer="probe", outcome="processed"}', values: _x8 0 0 1x20 }
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[30m])
        eval_time: 30m
        exp_samples: []

  - name: No alert fires for a four-minute outage, if the process stops before a probe succeeds
    interval: 1m
    input_series:
      - { series: 'idempotent_messages_total{consumer="probe", outcome="failed"}', values: _x8 60+60x4 stale }
      - { series: 'idempotent_messages_total{consumer="probe", outcome="processed"}', values: _x8 0x4 stale }
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[30m])
        eval_time: 30m
        exp_samples: []

  - name: The probe is not reported as silent a week after an outage
    interval: 15m
    input_series:
      - { series: 'idempotent_messages_total{consumer="probe", outcome="failed"}', values: 0x3 180x680 }
      - { series: 'idempotent_purges_total{}', values: 0+1x684 }
    promql_expr_test:
      - expr: max_over_time(ALERTS{alertstate="firing"}[3h])
        eval_time: 7d3h
        exp_samples: []

  - name: A longer pause is reported for its instance until a probe succeeds, also if each probe takes a minute
    interval: 1m
    input_series:
      - { series: 'idempotent_messages_total{instance="a", consumer="probe", outcome="failed"}', values: 0+1x20 20x9 }
      - { series: 'idempotent_messages_total{instance="a", consumer="probe", outcome="processed"}', values: 0x20 1x9 }
      - { series: 'idempotent_messages_total{instance="b", consumer="probe", outcome="processed"}', values: 0+1x30 }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConsumerPaused", alertstate="firing", instance="a"}', value: 1 }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 25m
        exp_samples: []

  # Scrapes fall between the evaluations, so a window of two minutes would hold only two of them.
  - name: A pause is reported without a gap if a probe fails every 90 seconds, at one scrape a minute
    interval: 30s
    input_series:
      - series: idempotent_messages_total{consumer="probe", outcome="failed"}
        values: >-
          _ 1 _ 2 _ 2 _ 3 _ 4 _ 4 _ 5 _ 6 _ 6 _ 7 _ 8 _ 8 _ 9 _ 10 _ 10
          _ 11 _ 12 _ 12 _ 13 _ 14 _ 14 _ 15 _ 16 _ 16 _ 17 _ 18 _ 18 _ 19 _ 20 _ 20
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[16m])
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="ConsumerPaused", alertstate="firing"}', value: 4 }
