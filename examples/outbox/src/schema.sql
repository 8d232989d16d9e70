-- Instances that start together would otherwise race to create the tables.
SELECT pg_advisory_xact_lock(hashtext('outbox schema'));

-- Holds one row.
CREATE TABLE IF NOT EXISTS balance (
    cents bigint NOT NULL CHECK (cents >= 0)
);

-- Money that has been debited but not yet published.
CREATE TABLE IF NOT EXISTS outbox (
    id        uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    recipient text NOT NULL CHECK (recipient IN ('north', 'south')),
    cents     bigint NOT NULL
);
