-- idempotent-runtime: upgrades tables in format 1, which have no `token` and store times as Unix milliseconds.
-- Stop the instances that use format 1 first.
--
-- SQLite cannot change a column's type, so the tables are rebuilt. It has no conditional DDL either, so this file also
-- rebuilds tables in format 2, with their rows unchanged. Leave it out if you have no database in format 1.
-- It fails and changes nothing if you have added columns, indexes, triggers or foreign keys.
--
-- Token -1 marks a row from format 1: if the number of such a position is a timestamp, it counts nanoseconds. Format 1
-- did not record `processed_at`.

-- Stop if the rebuild would drop something that the application added, or cascade into one of its tables. RAISE works
-- only in triggers, so the message is reported as a bad JSON path.
WITH
    ours (name) AS (VALUES ('processed_messages'), ('processed_messages_positions')),
    additions (description) AS (
        SELECT type || ' ' || name FROM sqlite_schema AS object
        WHERE lower(tbl_name) IN ours AND type IN ('index', 'trigger') AND sql IS NOT NULL
            AND (SELECT group_concat(name) FROM pragma_index_info(object.name)) IS NOT 'expires_at'
        UNION ALL
        SELECT 'column ' || name FROM pragma_table_xinfo('processed_messages')
        WHERE name NOT IN ('consumer', 'sender', 'key', 'processed_at', 'expires_at', 'token', 'fingerprint', 'value')
        UNION ALL
        SELECT 'column ' || name FROM pragma_table_xinfo('processed_messages_positions')
        WHERE name NOT IN ('consumer', 'sender', 'entity', 'number', 'updated_at', 'token')
        UNION ALL
        SELECT 'foreign key of ' || child.name FROM sqlite_schema AS child, pragma_foreign_key_list(child.name) AS parent
        WHERE child.type = 'table' AND lower(parent."table") IN ours
    )
SELECT json_extract('{}', 'idempotent-runtime must rebuild its tables: remove the ' || description || ' first')
FROM additions;

SAVEPOINT idempotent_upgrade;

-- The natural join supplies NULL for each column that the table lacks. The rows are copied out and back because renaming
-- a table would rewrite or break the views that refer to it.
CREATE TABLE idempotent_upgrade AS
SELECT * FROM processed_messages
NATURAL LEFT JOIN (SELECT NULL AS processed_at, NULL AS token, NULL AS fingerprint, NULL AS value);

DROP TABLE processed_messages;

CREATE TABLE processed_messages (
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

INSERT INTO processed_messages (consumer, sender, key, processed_at, expires_at, token, fingerprint, value)
SELECT
    consumer,
    sender,
    key,
    coalesce(processed_at, '1970-01-01 00:00:00.000'),
    -- SQLite's calendar ends with the year 9999.
    iif(
        typeof(expires_at) = 'integer',
        strftime('%Y-%m-%d %H:%M:%f', min(expires_at / 1000.0, 253402300799), 'unixepoch'),
        expires_at
    ),
    coalesce(token, -1),
    fingerprint,
    value
FROM idempotent_upgrade;

DROP TABLE idempotent_upgrade;

CREATE TABLE idempotent_upgrade AS
SELECT * FROM processed_messages_positions NATURAL LEFT JOIN (SELECT NULL AS token);

DROP TABLE processed_messages_positions;

CREATE TABLE processed_messages_positions (
    consumer   text    NOT NULL,
    sender     text    NOT NULL,
    entity     text    NOT NULL,
    number     integer NOT NULL,
    updated_at text    NOT NULL DEFAULT (strftime('%Y-%m-%d %H:%M:%f', 'now')), -- in UTC
    token      integer NOT NULL,
    PRIMARY KEY (consumer, sender, entity)
) WITHOUT ROWID;

INSERT INTO processed_messages_positions (consumer, sender, entity, number, updated_at, token)
SELECT
    consumer,
    sender,
    entity,
    number,
    iif(typeof(updated_at) = 'integer', strftime('%Y-%m-%d %H:%M:%f', updated_at / 1000.0, 'unixepoch'), updated_at),
    coalesce(token, -1)
FROM idempotent_upgrade;

DROP TABLE idempotent_upgrade;

RELEASE idempotent_upgrade;
