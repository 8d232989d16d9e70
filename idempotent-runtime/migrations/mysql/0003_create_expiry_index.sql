-- idempotent-runtime: creates the index that `purge` uses, unless it exists. `purge` refers to it by name.
SET @idempotent_sql = IF(EXISTS (
    SELECT 1 FROM information_schema.statistics
    WHERE table_schema = database() AND table_name = 'processed_messages' AND index_name = 'expires_at'
), 'DO 0', 'ALTER TABLE processed_messages ADD KEY expires_at (expires_at)');
PREPARE idempotent_step FROM @idempotent_sql;
EXECUTE idempotent_step;
DEALLOCATE PREPARE idempotent_step;
