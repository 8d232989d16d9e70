-- Written by this example at commit ed31c91 for the requests PAYMENT and DECLINED. Only the timestamps are changed.
INSERT INTO processed_messages (consumer, sender, key, expires_at, token, fingerprint, value) VALUES
    ('payments-api.pay', 'alice', 'paid', now() + interval '1 day', 1388668762234744953,
     '\x41a7771876c1ac9b4c387987387f1e67755c3cd209f700bc69734b081a84e110', '1'),
    ('payments-api.pay', 'alice', 'declined', now() + interval '1 day', 3411767783292002631,
     '\x41a777189692e0a373a8d8640f4f756e4b5cc286a466e330bac039cbfea7db4d', 'null');
