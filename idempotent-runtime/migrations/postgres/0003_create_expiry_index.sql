-- idempotent-runtime: creates the index that `purge` uses, unless the table has one under any name.
DO $$
BEGIN
    PERFORM pg_advisory_xact_lock(hashtext('processed_messages'));
    IF EXISTS (
        SELECT FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = indkey[0]
        WHERE indrelid = 'processed_messages'::regclass AND attname = 'expires_at' AND indisvalid AND indpred IS NULL
    ) THEN
        RETURN;
    END IF;
    IF to_regclass('processed_messages_expires_at') IS NULL THEN
        CREATE INDEX processed_messages_expires_at ON processed_messages (expires_at);
    ELSE
        -- A renamed table keeps the names of its indexes. Let PostgreSQL choose a free one.
        CREATE INDEX ON processed_messages (expires_at);
    END IF;
END
$$;
