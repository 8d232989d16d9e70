-- idempotent-runtime: creates the index that `purge` uses, unless it exists.

-- A renamed table keeps the names of its indexes, and IF NOT EXISTS would then silently create nothing. RAISE works only
-- in triggers, so the message is reported as a bad JSON path.
SELECT json_extract('{}', 'the name ' || name || ' is taken on ' || tbl_name || ': choose another in this file')
FROM sqlite_schema WHERE name = 'processed_messages_expires_at' AND tbl_name <> 'processed_messages';

CREATE INDEX IF NOT EXISTS processed_messages_expires_at ON processed_messages (expires_at);
