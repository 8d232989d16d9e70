-- idempotent-runtime: creates the tables on MySQL and MariaDB, unless they exist.
--
-- The three files work on an empty database, and on the tables of every earlier release. They rely on an error to stop
-- them. By hand, run each with `mysql DB < FILE`, and never with `source` or by pasting. Stop at the first that fails.
--
-- They are less careful than `migrate`. They recognize the tables by their columns alone, without the primary key. They
-- wait for locks as long as the session allows, and do not retry.

-- Stop if one of the names is taken by a table in neither format 1 nor format 2. MySQL has no conditional SIGNAL outside
-- stored programs, so the message is reported as an unknown column.
SET @idempotent_sql = coalesce((
    SELECT concat('DO `', name, ' does not belong to idempotent-runtime: rename it`')
    FROM (
        SELECT
            'processed_messages' AS name,
            sum(column_name IN ('consumer', 'sender', 'key', 'expires_at')) = 4 AS has_required_columns,
            sum(column_name IN ('fingerprint', 'value', 'batch')) = count(*) - 4 AS is_format_1,
            sum(column_name IN ('fingerprint', 'value', 'processed_at', 'token')) = 4 AS is_format_2
        FROM information_schema.columns WHERE table_schema = database() AND table_name = 'processed_messages'
        UNION ALL
        SELECT
            'processed_messages_positions',
            sum(column_name IN ('consumer', 'sender', 'entity', 'number', 'updated_at')) = 5,
            count(*) = 5,
            sum(column_name = 'token') = 1
        FROM information_schema.columns WHERE table_schema = database() AND table_name = 'processed_messages_positions'
    ) AS existing
    WHERE NOT (has_required_columns AND (is_format_1 OR is_format_2))
    LIMIT 1
), 'DO 0');
PREPARE idempotent_step FROM @idempotent_sql;
DEALLOCATE PREPARE idempotent_step;

-- The transaction that inserts a message's row processes the message. Delete the row to let the message run again.
CREATE TABLE IF NOT EXISTS processed_messages (
    consumer     varchar(128) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    sender       varchar(128) CHARACTER SET ascii COLLATE ascii_bin NOT NULL, -- '' if the handler has no sender
    `key`        varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    processed_at datetime(6)                                        NOT NULL, -- in UTC
    expires_at   datetime(6)                                        NOT NULL, -- in UTC
    token        bigint                                             NOT NULL, -- identifies the delivery that wrote the row
    fingerprint  varbinary(32),
    value        mediumtext CHARACTER SET utf8mb4,                            -- the replay value, as JSON
    PRIMARY KEY (`key`, consumer, sender),                                    -- the most selective column first
    KEY expires_at (expires_at)
) ENGINE = InnoDB;

-- The last sequence number that was applied to each entity.
CREATE TABLE IF NOT EXISTS processed_messages_positions (
    consumer   varchar(128) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    sender     varchar(128) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    entity     varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    number     bigint                                             NOT NULL,
    updated_at datetime(6)                                        NOT NULL, -- in UTC
    token      bigint                                             NOT NULL,
    PRIMARY KEY (consumer, sender, entity)
) ENGINE = InnoDB;
