-- idempotent-runtime: creates the tables in the current schema, unless they exist there.
--
-- The three files work on an empty database, and on the tables of every earlier release. They rely on an error to stop
-- them. By hand, run each with `psql -v ON_ERROR_STOP=1 -f FILE`, and stop at the first that fails.
--
-- They are less careful than `migrate`. They recognize the tables by their columns alone, without the primary key. They
-- wait for locks as long as the session allows, and do not retry. They work in the first schema of `search_path`, so if a
-- later schema already has the tables, new and empty ones hide them.

-- IF NOT EXISTS alone fails when two sessions create the same table at once.
SELECT pg_advisory_xact_lock(hashtext('processed_messages'));

-- Stop if one of the names is taken by a table in neither format 1 nor format 2.
DO $$
DECLARE
    foreign_table text;
BEGIN
    SELECT name INTO foreign_table
    FROM (VALUES
        ('processed_messages', '{consumer,sender,key,expires_at}'::text[], '{fingerprint,value}'::text[],
            '{processed_at,token}'::text[]),
        ('processed_messages_positions', '{consumer,sender,entity,number,updated_at}', '{}', '{token}')
    ) AS expected (name, required, optional_in_format_1, added_in_format_2),
    LATERAL (
        SELECT array_agg(attname::text) AS columns FROM pg_attribute
        WHERE attrelid = to_regclass(quote_ident(current_schema()) || '.' || name) AND attnum > 0 AND NOT attisdropped
    ) AS actual
    WHERE NOT (columns @> required AND columns <@ (required || optional_in_format_1))
        AND NOT columns @> (required || optional_in_format_1 || added_in_format_2);
    IF FOUND THEN
        RAISE 'the table % does not belong to idempotent-runtime: rename it', foreign_table;
    END IF;
END
$$;

-- The transaction that inserts a message's row processes the message. Delete the row to let the message run again.
-- A trigger that redirects new rows to another table would make every message a duplicate.
CREATE TABLE IF NOT EXISTS processed_messages (
    consumer     text COLLATE "C" NOT NULL,
    sender       text COLLATE "C" NOT NULL, -- '' if the handler has no sender
    key          text COLLATE "C" NOT NULL,
    processed_at timestamptz      NOT NULL DEFAULT clock_timestamp(),
    expires_at   timestamptz      NOT NULL,
    token        bigint           NOT NULL, -- identifies the delivery that wrote the row
    fingerprint  bytea,
    value        text,                      -- the replay value, as JSON
    PRIMARY KEY (key, consumer, sender)     -- the most selective column first
);

-- The last sequence number that was applied to each entity.
CREATE TABLE IF NOT EXISTS processed_messages_positions (
    consumer   text COLLATE "C" NOT NULL,
    sender     text COLLATE "C" NOT NULL,
    entity     text COLLATE "C" NOT NULL,
    number     bigint           NOT NULL,
    updated_at timestamptz      NOT NULL DEFAULT clock_timestamp(),
    token      bigint           NOT NULL,
    PRIMARY KEY (consumer, sender, entity)
);
