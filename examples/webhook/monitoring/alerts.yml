# Prefix each `runbook_url`, and the link in dashboard.json, with the URL of your copy of the repository.
groups:
  - name: idempotent
    rules:
      # The first three alerts assume steady traffic. At a few messages an hour, even total failure alerts briefly or never.
      # They leave out the guide's probe, which runs only after a failure.
      - alert: MessagesFail
        expr: |
          sum by (consumer) (rate(idempotent_messages_total{consumer!="probe", outcome=~"failed|cancelled"}[5m]))
            / sum by (consumer) (rate(idempotent_messages_total[5m])) > 0.1
        for: 5m
        annotations:
          summary: "{{ $labels.consumer }}: {{ $value | humanizePercentage }} of the deliveries fail or are cancelled"
          description: >-
            Find the error in the service's log and fix its cause. Before you redrive dead letters, read "Dead letters"
            in the runbook, because a redrive can repeat or skip the work of some.
            If the log has "delivery cancelled", see "Deliveries time out" in the runbook.
          runbook_url: idempotent-runtime/src/guide/runbook.md#dead-letters

      - alert: DuplicatesRise
        expr: |
          sum by (consumer, sender) (rate(idempotent_messages_total{consumer!="probe", outcome=~"duplicate|replayed"}[5m]))
            / sum by (consumer, sender) (rate(idempotent_messages_total[5m])) > 0.5
        for: 15m
        annotations:
          summary: >-
            {{ $labels.consumer }}: {{ $value | humanizePercentage }} of the deliveries
            {{- with $labels.sender }} from {{ . }}{{ end }} are duplicates
          description: >-
            Look for "message skipped" in the service's log. If one key keeps repeating, its acknowledgement is lost
            or late.
          runbook_url: idempotent-runtime/src/guide/runbook.md#duplicates-rise

      - alert: ConsumerSilent
        expr: |
          sum by (consumer) (increase(idempotent_messages_total{consumer!="probe"}[30m] offset 1w)) > 10
            unless sum by (consumer) (increase(idempotent_messages_total[30m])) > 0
        for: 10m
        annotations:
          summary: "{{ $labels.consumer }}: no messages in 30 minutes, down from {{ $value | humanize }} a week ago"
          description: >-
            Check that the service and its producer are running. If they are, a release may have renamed the handler:
            group `processed_messages` by consumer, and see whether another name's `processed_at` starts where this
            one's ends. In that case, copy its claims to the new name, or redelivered messages will be processed again.
          runbook_url: idempotent-runtime/src/guide/runbook.md#a-handler-was-renamed

      # A paused consumer fails no messages, so `MessagesFail` misses its outage. A probe can take over a minute to fail, so
      # the window must be longer than that and the consumer's `PAUSE` together. `for` must be longer than the window, or a
      # short outage alerts if its process stops before a probe succeeds.
      - alert: ConsumerPaused
        expr: |
          sum by (job, instance) (increase(idempotent_messages_total{consumer="probe", outcome=~"failed|cancelled"}[5m])) > 0
            unless sum by (job, instance) (increase(idempotent_messages_total{consumer="probe", outcome!~"failed|cancelled"}[5m])) > 0
        for: 10m
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.instance }} receives no messages, because its probe keeps failing"
          description: >-
            Find the probe's error in the service's log, and fix the database or the account. The consumer then continues
            by itself.
          runbook_url: idempotent-runtime/src/guide/errors.md#retry-or-dead-letter

      # Without `purge_every`, Prometheus misses each process's first purge, so a job that purges once never counts.
      # This can also fire for a service that purges less than twice a day.
      - alert: NobodyPurges
        expr: |
          sum by (job) (increase(idempotent_messages_total[1d])) > 0
            unless sum by (job) (increase(idempotent_purges_total[1d])) > 0
        for: 1d
        annotations:
          summary: "{{ $labels.job }}: no purge has run for a day"
          description: >-
            Look for "cannot purge" in the service's log. If it is not there, nothing calls `purge_every`, and no call of
            `purge` or `purge_in` succeeds. If another process purges instead, remove this alert, because it sees only
            this service's purges.
          runbook_url: idempotent-runtime/src/guide/runbook.md#claims-grow
