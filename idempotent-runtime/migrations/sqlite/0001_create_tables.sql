-- idempotent-runtime: creates the tables, unless they exist.
--
-- The three files work on an empty database, and on the tables of every earlier release. They rely on an error to stop
-- them. By hand, run each with `sqlite3 -bail DB < FILE`, and stop at the first that fails.
--
-- They are less careful than `migrate`. They recognize the tables by their columns alone, without the primary key. They
-- wait for locks as long as the session allows, and do not retry.

-- Stop if one of the names is taken by a table in neither format 1 nor format 2. RAISE works only in triggers, so the
-- message is reported as a bad JSON path.
SELECT json_extract('{}', table_name || ' does not belong to idempotent-runtime: rename it')
FROM (
    SELECT
        'processed_messages' AS table_name,
        sum(name IN ('consumer', 'sender', 'key', 'expires_at')) = 4 AS has_required_columns,
        sum(name IN ('fingerprint', 'value')) = count(*) - 4 AS is_format_1,
        sum(name IN ('fingerprint', 'value', 'processed_at', 'token')) = 4 AS is_format_2
    FROM pragma_table_xinfo('processed_messages', 'main')
    UNION ALL
    SELECT
        'processed_messages_positions',
        sum(name IN ('consumer', 'sender', 'entity', 'number', 'updated_at')) = 5,
        count(*) = 5,
        sum(name = 'token') = 1
    FROM pragma_table_xinfo('processed_messages_positions', 'main')
)
WHERE NOT (has_required_columns AND (is_format_1 OR is_format_2));

-- The transaction that inserts a message's row processes the message. Delete the row to let the message run again.
-- A trigger that redirects new rows to another table would make every message a duplicate.
CREATE TABLE IF NOT EXISTS processed_messages (
    consumer     text    NOT NULL,
    sender       text    NOT NULL, -- '' if the handler has no sender
    key          text    NOT NULL,
    processed_at text    NOT NULL DEFAULT (strftime('%Y-%m-%d %H:%M:%f', 'now')), -- in UTC
    expires_at   text    NOT NULL, -- in UTC
    token        integer NOT NULL, -- identifies the delivery that wrote the row
    fingerprint  blob,
    value        text,             -- the replay value, as JSON
    PRIMARY KEY (key, consumer, sender) -- the most selective column first
);

-- The last sequence number that was applied to each entity.
CREATE TABLE IF NOT EXISTS processed_messages_positions (
    consumer   text    NOT NULL,
    sender     text    NOT NULL,
    entity     text    NOT NULL,
    number     integer NOT NULL,
    updated_at text    NOT NULL DEFAULT (strftime('%Y-%m-%d %H:%M:%f', 'now')), -- in UTC
    token      integer NOT NULL,
    PRIMARY KEY (consumer, sender, entity)
) WITHOUT ROWID;
