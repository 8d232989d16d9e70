-- Instances that start together would otherwise race to create the tables.
SELECT pg_advisory_xact_lock(hashtext('webhook schema'));

-- Deliveries that have not been processed yet.
CREATE TABLE IF NOT EXISTS inbox (
    id      text PRIMARY KEY,
    payload text NOT NULL,
    due_at  timestamptz DEFAULT now() -- NULL marks a dead letter
);

-- ADD COLUMN IF NOT EXISTS would lock the table on every start, and so block deliveries during a backup.
DO $$ BEGIN
    IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'inbox'::regclass AND attname = 'last_error') THEN
        ALTER TABLE inbox ADD COLUMN last_error text;
    END IF;
END $$;

CREATE TABLE IF NOT EXISTS activity (
    login  text PRIMARY KEY,
    events bigint NOT NULL
);
