-- Replaces PostgreSQL's `processed_messages` with a table that has 16 hash partitions. It blocks deliveries while it runs.
-- A delivery then touches one partition, and a purge visits all of them. Partitioning by time cannot work, because the time would
-- become part of the primary key, and a later redelivery would be a new row.
--
-- It needs PostgreSQL 13 or later. Run it once, after `migrate`, as the owner of the table and of any publications that contain it.
-- The copy and its indexes are one statement, so any `statement_timeout` must allow for all of that. If it fails, nothing is changed.
--
-- It keeps every claim, and the table's owner, grants, row-level security, policies and publications. Nobody gains access to the table
-- or to a partition: if the script cannot carry a protection over, it stops. If you have added triggers, indexes or a replica
-- identity, create them again afterwards.
--
-- `pg_dump` reads the partitions directly, so its account needs SELECT on each. Any `-t` must match them too, or the dump has no
-- claims. Name the schema in the pattern, as in `-t 'public.processed_messages*'`, because otherwise it matches only in the search path.
--
-- Existing logical subscribers need no change, because the script turns on `publish_via_partition_root` in the table's publications.
-- That setting affects every partitioned table in a publication, so if there is another one, the script stops. A publication that gets
-- the table later must already have the setting, or subscribing to it fails.

-- At a stricter level, the copy could miss a claim that commits while this waits for the table.
BEGIN ISOLATION LEVEL READ COMMITTED;
-- All the work is one statement, so an error undoes all of it, even if the client carries on after errors.
DO $$
DECLARE
    old_table pg_class;
    new_table regclass;
    one_grant text;
    own_grants text := '';
    acl record;
    pol record;
    pub record;
BEGIN
    --
    -- 1. Lock the old table by renaming it, and check that it can be replaced.
    --
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE 'this script needs READ COMMITTED: run it outside any other transaction';
    END IF;
    ALTER TABLE processed_messages RENAME TO unpartitioned;
    IF to_regclass(format('%I.unpartitioned', current_schema())) IS NULL THEN
        RAISE 'put the schema of processed_messages first in search_path';
    END IF;
    IF EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = 'unpartitioned'::regclass) THEN
        RAISE 'a subscription writes to processed_messages: partition it before subscribing';
    END IF;
    SELECT * INTO old_table FROM pg_class WHERE oid = 'unpartitioned'::regclass;
    --
    -- 2. Prepare the publications.
    --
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
    --
    -- 3. Create the new table and its partitions, and copy the claims.
    --
    CREATE TABLE processed_messages (LIKE unpartitioned INCLUDING DEFAULTS)
        PARTITION BY HASH (consumer, sender, key);
    -- With FORCE, row-level security would hide claims from the owner too, and the copy would leave them out.
    ALTER TABLE unpartitioned NO FORCE ROW LEVEL SECURITY;
    -- Fill the partitions while they are unlogged, so that subscribers do not get the claims again.
    FOR part IN 0..15 LOOP
        EXECUTE format('CREATE UNLOGGED TABLE processed_messages_%s PARTITION OF processed_messages
            FOR VALUES WITH (MODULUS 16, REMAINDER %s)', part, part);
    END LOOP;
    INSERT INTO processed_messages SELECT * FROM unpartitioned;
    FOR part IN 0..15 LOOP
        EXECUTE format('ALTER TABLE processed_messages_%s SET LOGGED', part);
    END LOOP;
    --
    -- 4. Add the new table to the publications that name the old one.
    --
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
    --
    -- 5. Revoke each default privilege on the new tables that its role lacked on the old one.
    --
    -- The others stay, because `pg_dump` reads the partitions directly. The creator's rights pass to the old owner in part 7.
    FOR acl IN SELECT relid, privilege_type,
            CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS role_name,
            CASE grantee WHEN relowner THEN old_table.relowner ELSE grantee END AS holder
        FROM pg_partition_tree('processed_messages') JOIN pg_class ON oid = relid,
            aclexplode(coalesce(relacl, acldefault('r', relowner)))
    LOOP
        IF NOT has_table_privilege(acl.holder, old_table.oid, acl.privilege_type) THEN
            EXECUTE format('REVOKE %s ON %s FROM %s', acl.privilege_type, acl.relid, acl.role_name);
        ELSIF NOT has_table_privilege(acl.holder, old_table.oid, acl.privilege_type || ' WITH GRANT OPTION') THEN
            EXECUTE format('REVOKE GRANT OPTION FOR %s ON %s FROM %s', acl.privilege_type, acl.relid, acl.role_name);
        END IF;
    END LOOP;
    --
    -- 6. Copy the grants on the table and on its columns.
    --
    -- The partitions get none, because a later REVOKE on the table would leave theirs in place.
    FOR acl IN SELECT NULL AS column_name, * FROM aclexplode(coalesce(old_table.relacl, acldefault('r', old_table.relowner)))
        UNION ALL
        SELECT quote_ident(attname), (aclexplode(attacl)).* FROM pg_attribute WHERE attrelid = old_table.oid AND NOT attisdropped
    LOOP
        one_grant := format('GRANT %s %s ON processed_messages TO %s %s;', acl.privilege_type, '(' || acl.column_name || ')',
            CASE acl.grantee WHEN 0 THEN 'PUBLIC' ELSE acl.grantee::regrole::text END,
            CASE WHEN acl.is_grantable THEN 'WITH GRANT OPTION' END);
        IF pg_get_userbyid(acl.grantee) = current_user THEN
            -- These wait for the change of owner, which would take them from this role.
            own_grants := own_grants || one_grant;
        ELSE
            EXECUTE one_grant;
        END IF;
    END LOOP;
    --
    -- 7. Copy row-level security, the policies and the owner, also to the partitions, which can be queried directly.
    --
    FOR new_table IN SELECT relid FROM pg_partition_tree('processed_messages') LOOP
        EXECUTE format('ALTER TABLE %s %s ROW LEVEL SECURITY, %s ROW LEVEL SECURITY', new_table,
            CASE WHEN old_table.relrowsecurity THEN 'ENABLE' ELSE 'DISABLE' END,
            CASE WHEN old_table.relforcerowsecurity THEN 'FORCE' ELSE 'NO FORCE' END);
        FOR pol IN SELECT *, (SELECT string_agg(quote_ident(name), ', ') FROM unnest(roles) AS name) AS role_list
            FROM pg_policies WHERE (schemaname, tablename) = (current_schema(), 'unpartitioned')
        LOOP
            BEGIN
                EXECUTE format('CREATE POLICY %I ON %s AS %s FOR %s TO %s %s %s', pol.policyname, new_table, pol.permissive,
                    pol.cmd, pol.role_list, 'USING (' || pol.qual || ')', 'WITH CHECK (' || pol.with_check || ')');
            EXCEPTION WHEN undefined_table THEN
                RAISE 'cannot copy policy %: it uses the whole row, or a column inside a subquery', pol.policyname;
            END;
        END LOOP;
        -- The owner changes last, so that parts 5 and 6 act as the owner. A REVOKE removes only what its own role granted.
        EXECUTE format('ALTER TABLE %s OWNER TO %s', new_table, old_table.relowner::regrole);
    END LOOP;
    EXECUTE own_grants;
    --
    -- 8. Drop the old table, which frees the names of its indexes, and index the new one.
    --
    DROP TABLE unpartitioned;
    ALTER TABLE processed_messages ADD PRIMARY KEY (key, consumer, sender);
    CREATE INDEX processed_messages_expires_at ON processed_messages (expires_at);
END $$;
COMMIT;
