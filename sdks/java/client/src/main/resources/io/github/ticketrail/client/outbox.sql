-- The outbox: your transaction writes what it has to say to others as a row here. `rail outbox run` sends each committed row to
-- Ticketrail. Run this once, in the database and the schema of your tables; `rail outbox install` does it for you.

-- The number of shards, 1 to 64. Each has a relay of its own, and an aggregate belongs to one shard. More than one helps only
-- where one relay is too slow. `rail outbox install --shards 4` changes it, and gives the rows that wait to their new shards.
CREATE FUNCTION ticketrail_outbox_shards() RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT 1';

-- Without a cache: a later row must never get a lower number.
CREATE SEQUENCE ticketrail_outbox_id CACHE 1;

CREATE TABLE ticketrail_outbox (
    -- The trigger sets these two.
    id           bigint      PRIMARY KEY,
    shard        smallint    NOT NULL,
    -- The receiver knows a repeated event by it: it is the header `event-id`.
    event_id     uuid        NOT NULL DEFAULT gen_random_uuid(),
    -- Where the row goes: one of the two.
    queue        text,
    topic        text,
    -- What the row is about, such as an order number: its rows arrive in order, one after the other.
    aggregate    text,
    type         text        NOT NULL DEFAULT '',
    content_type text        NOT NULL DEFAULT '',
    -- The content, as text (JSON too) or as bytes: one of the two.
    body         text,
    body_bytes   bytea,
    -- Objects of texts.
    tags         jsonb       NOT NULL DEFAULT '{}' CHECK (jsonb_typeof(tags) = 'object'),
    headers      jsonb       NOT NULL DEFAULT '{}' CHECK (jsonb_typeof(headers) = 'object'),
    -- Only for queues: 0 to 9, and when the message becomes ready.
    priority     smallint    CHECK (priority BETWEEN 0 AND 9),
    available_at timestamptz CHECK (isfinite(available_at)),
    created_at   timestamptz NOT NULL DEFAULT now(),
    -- The relay sets these. A row with an error was refused for good: `rail outbox retry` has it sent again.
    published_at timestamptz,
    error        text,
    -- Why the row had to wait when it was last tried, such as for a full queue.
    waits_for    text,
    CHECK (num_nonnulls(queue, topic) = 1),
    CHECK (num_nonnulls(body, body_bytes) = 1),
    CHECK (topic IS NULL OR num_nonnulls(priority, available_at) = 0)
) WITH (
    -- Each row is changed once, which leaves an old version behind in the index of waiting rows.
    autovacuum_vacuum_scale_factor = 0.01
);

-- Only what waits, however many old rows there are.
CREATE INDEX ticketrail_outbox_waiting ON ticketrail_outbox (shard, id) WHERE published_at IS NULL AND error IS NULL;
CREATE INDEX ticketrail_outbox_refused ON ticketrail_outbox (id) WHERE error IS NOT NULL;
CREATE INDEX ticketrail_outbox_held_up ON ticketrail_outbox (id) WHERE waits_for IS NOT NULL AND published_at IS NULL;
-- For the purge.
CREATE INDEX ticketrail_outbox_published ON ticketrail_outbox (published_at) WHERE published_at IS NOT NULL;

-- Where the rows go: the first relay writes it, and a relay to another place refuses to work. Otherwise two relays could send the
-- same rows to two places. `rail outbox move` deletes the row, and the next relay writes its own.
CREATE TABLE ticketrail_outbox_home (
    only_one  boolean PRIMARY KEY DEFAULT true CHECK (only_one),
    cluster   text    NOT NULL,
    namespace text    NOT NULL,
    singleton text    NOT NULL
);

-- Within an aggregate, ids must follow the commits. So the lock comes before the number, and lasts until the transaction ends.
CREATE FUNCTION ticketrail_outbox_insert() RETURNS trigger LANGUAGE plpgsql
    -- So that your service needs only the right to insert rows, and finds the sequence from any schema.
    SECURITY DEFINER SET search_path FROM CURRENT
AS $$
BEGIN
    IF NEW.aggregate IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock(hashtext('ticketrail_outbox'), hashtext(NEW.aggregate));
    END IF;
    NEW.id := nextval('ticketrail_outbox_id');
    NEW.shard := mod(abs(coalesce(hashtext(NEW.aggregate), NEW.id)), ticketrail_outbox_shards());
    -- Otherwise the relay could send a row that PostgreSQL forgets when it crashes.
    IF current_setting('synchronous_commit') = 'off' THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
    RETURN NEW;
END
$$;

CREATE TRIGGER ticketrail_outbox_insert BEFORE INSERT ON ticketrail_outbox
    FOR EACH ROW EXECUTE FUNCTION ticketrail_outbox_insert();
