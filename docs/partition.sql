-- Replaces PostgreSQL's `processed_messages` with a table that has 16 hash partitions. It blocks deliveries while it runs.
-- Read "Partitions" in idempotent-runtime/src/guide/scale.md first.
-- At a stricter level, the copy could miss a claim that commits while this waits for the table.
BEGIN ISOLATION LEVEL READ COMMITTED;
-- All the work is one statement, so an error undoes all of it, even if the client carries on after errors.
DO $$
DECLARE
    acl record;
    pub record;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE 'this script needs READ COMMITTED: run it outside any other transaction';
    END IF;
    ALTER TABLE processed_messages RENAME TO unpartitioned;
    CREATE TABLE processed_messages (LIKE unpartitioned INCLUDING DEFAULTS)
        PARTITION BY HASH (consumer, sender, key);
    IF to_regclass(format('%I.unpartitioned', current_schema())) IS NULL THEN
        RAISE 'put the schema of processed_messages first in search_path';
    END IF;
    IF EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = 'unpartitioned'::regclass) THEN
        RAISE 'a subscription writes to processed_messages: partition it before subscribing';
    END IF;
    -- Publish the partitions under the table's name, which is the one that subscribers know.
    FOR pub IN SELECT pubname FROM pg_publication JOIN pg_publication_tables USING (pubname)
        WHERE (schemaname, tablename) = (current_schema(), 'unpartitioned') AND NOT pubviaroot
    LOOP
        IF EXISTS (SELECT FROM pg_publication_tables JOIN pg_namespace ON nspname = schemaname
            JOIN pg_class ON (relnamespace, relname) = (pg_namespace.oid, tablename)
            WHERE pubname = pub.pubname AND relispartition)
        THEN
            RAISE 'publication % has other partitions: set publish_via_partition_root first', pub.pubname;
        END IF;
        EXECUTE format('ALTER PUBLICATION %I SET (publish_via_partition_root = true)', pub.pubname);
    END LOOP;
    -- Fill the partitions while they are unlogged, so that subscribers do not get the claims again.
    FOR part IN 0..15 LOOP
        EXECUTE format('CREATE UNLOGGED TABLE processed_messages_%s PARTITION OF processed_messages
            FOR VALUES WITH (MODULUS 16, REMAINDER %s)', part, part);
    END LOOP;
    INSERT INTO processed_messages SELECT * FROM unpartitioned;
    FOR part IN 0..15 LOOP
        EXECUTE format('ALTER TABLE processed_messages_%s SET LOGGED', part);
    END LOOP;
    -- Keep column lists and row filters. `to_jsonb` reads them as null before PostgreSQL 15.
    FOR pub IN SELECT pubname, to_jsonb(published) ->> 'rowfilter' AS row_filter,
            (SELECT string_agg(quote_ident(attname), ', ') FROM pg_attribute
             WHERE attrelid = prrelid AND to_jsonb(member) -> 'prattrs' @> to_jsonb(attnum)) AS column_list
        FROM pg_publication JOIN pg_publication_tables AS published USING (pubname)
        JOIN pg_publication_rel AS member ON (prpubid, prrelid) = (pg_publication.oid, 'unpartitioned'::regclass)
        WHERE (schemaname, tablename) = (current_schema(), 'unpartitioned')
    LOOP
        EXECUTE format('ALTER PUBLICATION %I ADD TABLE processed_messages %s %s', pub.pubname,
            '(' || pub.column_list || ')', 'WHERE (' || pub.row_filter || ')');
    END LOOP;
    FOR acl IN SELECT (aclexplode(relacl)).* FROM pg_class WHERE oid = 'unpartitioned'::regclass LOOP
        EXECUTE format('GRANT %s ON processed_messages TO %s %s', acl.privilege_type,
            CASE acl.grantee WHEN 0 THEN 'PUBLIC' ELSE acl.grantee::regrole::text END,
            CASE WHEN acl.is_grantable THEN 'WITH GRANT OPTION' END);
    END LOOP;
    DROP TABLE unpartitioned;
    ALTER TABLE processed_messages ADD PRIMARY KEY (key, consumer, sender);
    CREATE INDEX processed_messages_expires_at ON processed_messages (expires_at);
END $$;
COMMIT;
