-- Instances that start together would otherwise race to create the tables.
SELECT pg_advisory_xact_lock(hashtext('sea-orm-example schema'));

CREATE TABLE IF NOT EXISTS products (
    sku   text PRIMARY KEY,
    stock bigint NOT NULL
);

CREATE TABLE IF NOT EXISTS reservations (
    id       bigserial PRIMARY KEY,
    order_id varchar(64) NOT NULL,
    sku      text NOT NULL REFERENCES products,
    quantity bigint NOT NULL
);

INSERT INTO products SELECT 'book', 1000 WHERE NOT EXISTS (SELECT FROM products);
