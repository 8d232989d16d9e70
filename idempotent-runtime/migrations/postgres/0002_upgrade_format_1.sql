-- idempotent-runtime: upgrades tables in format 1, which have no `token`. Other tables are neither changed nor locked.
-- Stop the instances that use format 1 first.
--
-- Existing rows get constant defaults, so no row is rewritten. Token -1 marks a row from format 1: if the number of
-- such a position is a timestamp, it counts nanoseconds. Format 1 did not record `processed_at`.
DO $$
BEGIN
    PERFORM pg_advisory_xact_lock(hashtext('processed_messages'));
    IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'processed_messages'::regclass AND attname = 'token') THEN
        ALTER TABLE processed_messages
            ADD COLUMN IF NOT EXISTS fingerprint bytea,
            ADD COLUMN IF NOT EXISTS value text,
            ADD COLUMN processed_at timestamptz NOT NULL DEFAULT '1970-01-01 00:00:00+00',
            ADD COLUMN token bigint NOT NULL DEFAULT -1;
        ALTER TABLE processed_messages ALTER COLUMN processed_at SET DEFAULT clock_timestamp();
    END IF;
    IF NOT EXISTS (
        SELECT FROM pg_attribute WHERE attrelid = 'processed_messages_positions'::regclass AND attname = 'token'
    ) THEN
        ALTER TABLE processed_messages_positions ADD COLUMN token bigint NOT NULL DEFAULT -1;
        ALTER TABLE processed_messages_positions
            ALTER COLUMN token DROP DEFAULT,
            ALTER COLUMN updated_at SET DEFAULT clock_timestamp();
    END IF;
END
$$;
