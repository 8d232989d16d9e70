-- idempotent-runtime: upgrades tables in format 1, which have no `token`. Other tables are neither changed nor locked.
-- Stop the instances that use format 1 first.
--
-- DDL is not transactional here, so each step is one ALTER TABLE that runs only if it is needed, and the file can be run
-- again after an interruption. MySQL has no ADD COLUMN IF NOT EXISTS, hence the prepared statements.
--
-- Token -1 marks a row from format 1: if the number of such a position is a timestamp, it counts nanoseconds. Format 1
-- did not record `processed_at`.

SET @idempotent_sql = IF(EXISTS (
    SELECT 1 FROM information_schema.columns
    WHERE table_schema = database() AND table_name = 'processed_messages' AND column_name = 'fingerprint'
), 'DO 0', 'ALTER TABLE processed_messages
    ADD COLUMN fingerprint varbinary(32),
    ADD COLUMN value mediumtext CHARACTER SET utf8mb4');
PREPARE idempotent_step FROM @idempotent_sql;
EXECUTE idempotent_step;

SET @idempotent_sql = IF(EXISTS (
    SELECT 1 FROM information_schema.columns
    WHERE table_schema = database() AND table_name = 'processed_messages' AND column_name = 'token'
), 'DO 0', 'ALTER TABLE processed_messages
    ADD COLUMN processed_at datetime(6) NOT NULL DEFAULT ''1970-01-01 00:00:00'',
    ADD COLUMN token bigint NOT NULL DEFAULT -1');
PREPARE idempotent_step FROM @idempotent_sql;
EXECUTE idempotent_step;

SET @idempotent_sql = IF(EXISTS (
    SELECT 1 FROM information_schema.columns
    WHERE table_schema = database() AND table_name = 'processed_messages_positions' AND column_name = 'token'
), 'DO 0', 'ALTER TABLE processed_messages_positions ADD COLUMN token bigint NOT NULL DEFAULT -1');
PREPARE idempotent_step FROM @idempotent_sql;
EXECUTE idempotent_step;

-- Only the existing positions may be marked. `migrate` takes this default for a sign that the upgrade was interrupted.
SET @idempotent_sql = IF(NOT EXISTS (
    SELECT 1 FROM information_schema.columns
    WHERE table_schema = database() AND table_name = 'processed_messages_positions' AND column_name = 'token'
        AND column_default = '-1'
), 'DO 0', 'ALTER TABLE processed_messages_positions ALTER COLUMN token DROP DEFAULT');
PREPARE idempotent_step FROM @idempotent_sql;
EXECUTE idempotent_step;

DEALLOCATE PREPARE idempotent_step;
