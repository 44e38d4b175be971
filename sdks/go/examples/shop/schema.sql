CREATE TABLE IF NOT EXISTS orders (id text PRIMARY KEY, item text NOT NULL, quantity integer NOT NULL, card text NOT NULL);
CREATE TABLE IF NOT EXISTS stock (item text PRIMARY KEY, free integer NOT NULL);
-- It has no unique constraint, so an effect that happened twice would show.
CREATE TABLE IF NOT EXISTS ledger (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, order_id text NOT NULL, kind text NOT NULL);

INSERT INTO stock VALUES ('mug', 1000000) ON CONFLICT DO NOTHING;
