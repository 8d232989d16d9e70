-- Instances that start together would otherwise race to create the tables.
SELECT pg_advisory_xact_lock(hashtext('payments-api schema'));

CREATE TABLE IF NOT EXISTS accounts (
    id    text PRIMARY KEY,
    cents bigint NOT NULL
);

CREATE TABLE IF NOT EXISTS payments (
    id      bigserial PRIMARY KEY,
    account text,
    payee   text,
    cents   bigint
);

INSERT INTO accounts VALUES ('alice', 1000000), ('bob', 1000000) ON CONFLICT DO NOTHING;
