/** The tables that the SDKs of all languages share with the relay. */
export const SCHEMA: string = `\
-- The outbox: your transaction writes what it has to say to others as a row here. \`rail outbox run\` sends each committed row to
-- Ticketrail. Run this in the database and the schema of your tables; \`rail outbox install\` does it for you.
--
-- It is one statement. It creates what is missing, so it also upgrades the outbox of an earlier release, and keeps all rows.
DO $install$
DECLARE
    callers_path text := current_setting('search_path');
    installed_in text;
    functions name[] := '{ticketrail_outbox_shards, ticketrail_outbox_catch_up, ticketrail_outbox_insert, ticketrail_outbox_commit}';
    -- Whether a transaction locks an aggregate when it writes the row, and not only at its commit. NULL keeps that as it is, since
    -- programs of 0.3.0 and earlier may rely on such a lock. \`rail outbox install --locks\` sets it.
    locks_at_call boolean := NULL;
    call_is_on boolean;
    commit_is_off boolean;
    always_locks boolean;
    is_in_place boolean;
    is_whole boolean := false;
    moved_to bigint;
    -- The owners of the table and of its parts.
    owners regrole[];
    is_owner boolean;
    -- The table's owner, if it can own the parts too. The functions need their owner's privileges on the table and the sequences.
    heir regrole;
    hands_over boolean;
    shut_out regrole;
    -- The triggers that still call functions in the schema that the table was moved from, and that schema.
    strays name[];
    moved_from regnamespace;
    stray name;
    part text;
    shards int;
    failure text := 'ticketrail_outbox_id may be behind the rows of ticketrail_outbox: ';
BEGIN <<install>> BEGIN
    -- Two programs that do this at one time do it one after the other.
    PERFORM pg_advisory_xact_lock(hashtext('ticketrail_outbox'));
    -- Opening a table makes this session see what the other one has created.
    PERFORM FROM pg_trigger LIMIT 1;
    SELECT (pg_identify_object('pg_class'::regclass, to_regclass('ticketrail_outbox'), 0)).schema INTO installed_in;
    IF installed_in IS NOT NULL THEN
        -- A part on the path whose schema has no outbox was left behind when the table was moved.
        SELECT min(place) INTO moved_from FROM (
            SELECT relnamespace FROM pg_class WHERE oid IN (to_regclass('ticketrail_outbox_home'), to_regclass('ticketrail_outbox_id'))
            UNION SELECT pronamespace FROM pg_proc WHERE oid = to_regprocedure('ticketrail_outbox_shards()')) AS places (place)
            WHERE NOT EXISTS (SELECT FROM pg_class WHERE relnamespace = place AND relname = 'ticketrail_outbox' AND relkind IN ('r', 'p'));
        -- The checks must not find the parts of another outbox.
        PERFORM set_config('search_path', installed_in || ', pg_temp', true);
    END IF;
    SELECT strpos(prosrc, 'TG_NARGS') = 0 INTO always_locks FROM pg_proc
        WHERE oid = to_regprocedure(coalesce(installed_in, quote_ident(current_schema())) || '.ticketrail_outbox_insert()');
    SELECT tgnargs = 0 INTO call_is_on FROM pg_trigger
        WHERE tgrelid = to_regclass('ticketrail_outbox') AND tgname = 'ticketrail_outbox_insert';
    SELECT tgqual IS NOT NULL INTO commit_is_off FROM pg_trigger
        WHERE tgrelid = to_regclass('ticketrail_outbox') AND tgname = 'ticketrail_outbox_defer';
    -- A partial restore can mix the function of one outbox with the triggers of another, so any sign of that lock counts.
    locks_at_call := coalesce(locks_at_call, always_locks IS TRUE OR call_is_on IS TRUE OR commit_is_off IS TRUE
        OR (installed_in IS NOT NULL AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass('ticketrail_outbox')
            AND tgname IN ('ticketrail_outbox_defer', 'ticketrail_outbox_order'))));

    owners := ARRAY(SELECT relowner FROM pg_class WHERE oid IN (to_regclass('ticketrail_outbox'),
            to_regclass('ticketrail_outbox_id'), to_regclass('ticketrail_outbox_renumbered'))
        UNION SELECT proowner FROM pg_proc WHERE pronamespace = to_regnamespace(installed_in) AND proname = ANY (functions));
    is_owner := NOT EXISTS (SELECT FROM unnest(owners) AS owner WHERE NOT pg_has_role(owner, 'USAGE'));
    SELECT relowner INTO heir FROM pg_class WHERE oid = to_regclass('ticketrail_outbox')
        AND has_schema_privilege(relowner, relnamespace, 'USAGE')
        AND (has_schema_privilege(relowner, relnamespace, 'CREATE') OR current_setting('is_superuser')::boolean)
        AND pg_has_role(relowner, CASE WHEN current_setting('server_version_num')::int < 160000 THEN 'MEMBER' ELSE 'SET' END);
    hands_over := is_owner AND heir IS NOT NULL AND cardinality(owners) > 1;

    -- In a renamed or copied schema, the functions look for the table in the old one.
    SELECT count(*) = 3 INTO is_in_place FROM pg_proc, unnest(proconfig) AS setting
        WHERE starts_with(setting, 'search_path=' || installed_in || ',') AND has_schema_privilege(proowner, pronamespace, 'USAGE')
            AND oid IN (to_regprocedure('ticketrail_outbox_catch_up()'), to_regprocedure('ticketrail_outbox_insert()'),
                to_regprocedure('ticketrail_outbox_commit()'));
    SELECT array_agg(tgname), coalesce(min(pronamespace), moved_from) INTO strays, moved_from
        FROM pg_trigger JOIN pg_proc ON pg_proc.oid = tgfoid
        WHERE tgrelid = to_regclass('ticketrail_outbox') AND pronamespace <> to_regnamespace(installed_in)
            AND tgname IN ('ticketrail_outbox_insert', 'ticketrail_outbox_defer', 'ticketrail_outbox_order');
    -- A restore can bring rows back without their sequence.
    IF is_in_place AND to_regclass('ticketrail_outbox_id') IS NOT NULL THEN
        BEGIN
            moved_to := ticketrail_outbox_catch_up();
        EXCEPTION WHEN insufficient_privilege THEN
            IF NOT hands_over THEN
                RAISE;
            END IF;
        END;
    END IF;
    failure := 'ticketrail_outbox is not upgraded: ';

    IF num_nulls(to_regclass('ticketrail_outbox_id'), to_regclass('ticketrail_outbox_renumbered'),
            to_regclass('ticketrail_outbox_home'), to_regprocedure('ticketrail_outbox_shards()'),
            to_regclass('ticketrail_outbox_waiting'), to_regclass('ticketrail_outbox_refused'),
            to_regclass('ticketrail_outbox_held_up'), to_regclass('ticketrail_outbox_published')) = 0
        AND (SELECT count(*) FROM pg_trigger WHERE tgrelid = to_regclass('ticketrail_outbox')
            AND tgname IN ('ticketrail_outbox_insert', 'ticketrail_outbox_defer', 'ticketrail_outbox_order')) = 3
    THEN
        is_whole := is_in_place AND strays IS NULL AND NOT hands_over;
    END IF;
    -- \`rail outbox install\` reports this.
    PERFORM set_config('ticketrail.outbox_install', CASE WHEN is_whole AND moved_to IS NULL THEN 'whole' ELSE 'repaired' END, true);
    -- A whole outbox needs no privilege, and blocks no writer.
    IF is_whole AND call_is_on = locks_at_call AND commit_is_off = locks_at_call AND NOT always_locks THEN
        PERFORM set_config('search_path', callers_path, true);
        EXIT install;
    END IF;

    IF installed_in IS NULL THEN
        CREATE TABLE ticketrail_outbox (
            -- Triggers set these two. The commit gives a row a new id if another transaction has overtaken it in its aggregate.
            id           bigint      PRIMARY KEY,
            shard        smallint    NOT NULL,
            -- The receiver knows a repeated event by it: it is the header \`event-id\`.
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
            -- The relay sets these. A row with an error was refused for good: \`rail outbox retry\` has it sent again.
            published_at timestamptz,
            error        text,
            -- Why the row had to wait when it was last tried, such as for a full queue.
            waits_for    text,
            CHECK (num_nonnulls(queue, topic) = 1),
            CHECK (num_nonnulls(body, body_bytes) = 1),
            CHECK (topic IS NULL OR num_nonnulls(priority, available_at) = 0)
        ) WITH (
            -- Each row is changed, which leaves old versions behind in the index of waiting rows.
            autovacuum_vacuum_scale_factor = 0.01
        );
        installed_in := quote_ident(current_schema());
        -- An event trigger may have given it to another role.
        SELECT relowner INTO heir FROM pg_class WHERE oid = to_regclass(installed_in || '.ticketrail_outbox')
            AND has_schema_privilege(relowner, relnamespace, 'USAGE') AND has_schema_privilege(relowner, relnamespace, 'CREATE');
    -- A role that cannot finish must not make writers wait for its lock.
    ELSIF NOT (is_owner AND has_schema_privilege(to_regnamespace(installed_in), 'CREATE')) THEN
        RAISE insufficient_privilege USING MESSAGE = 'expected a role that may create in schema ' || installed_in
            || ' and has the privileges of ' || array_to_string(owners, ' and ') || ', but got ' || current_user;
    END IF;

    -- The functions keep this path. Your own triggers may need the caller's schemas. The functions run as their owner, so a
    -- temporary table must not stand in for the outbox.
    PERFORM set_config('search_path', installed_in || ', ' || callers_path || ', pg_temp', true);

    -- No transaction may begin under the old trigger and commit under the new ones.
    IF commit_is_off <> locks_at_call THEN
        DROP TRIGGER ticketrail_outbox_defer ON ticketrail_outbox;
    END IF;
    IF call_is_on <> locks_at_call THEN
        DROP TRIGGER ticketrail_outbox_insert ON ticketrail_outbox;
    END IF;
    FOREACH stray IN ARRAY coalesce(strays, '{}') LOOP
        EXECUTE 'DROP TRIGGER IF EXISTS ' || stray || ' ON ticketrail_outbox';
    END LOOP;
    LOCK TABLE ticketrail_outbox IN SHARE ROW EXCLUSIVE MODE;

    -- The parts that a moved table has left behind follow it, with their values and grants, unless another outbox now uses them.
    IF moved_from IS NOT NULL
        AND NOT EXISTS (SELECT FROM pg_class WHERE relnamespace = moved_from AND relname = 'ticketrail_outbox' AND relkind IN ('r', 'p'))
    THEN
        FOREACH part IN ARRAY ARRAY['id', 'renumbered', 'home'] LOOP
            IF to_regclass(installed_in || '.ticketrail_outbox_' || part) IS NULL THEN
                EXECUTE 'ALTER TABLE IF EXISTS ' || moved_from || '.ticketrail_outbox_' || part || ' SET SCHEMA ' || installed_in;
            END IF;
        END LOOP;
        FOREACH part IN ARRAY functions LOOP
            BEGIN
                EXECUTE 'ALTER FUNCTION ' || moved_from || '.' || part || '() SET SCHEMA ' || installed_in;
            EXCEPTION WHEN undefined_function OR duplicate_function THEN
            END;
        END LOOP;
    END IF;

    -- Only what waits, however many old rows there are.
    CREATE INDEX IF NOT EXISTS ticketrail_outbox_waiting ON ticketrail_outbox (shard, id) WHERE published_at IS NULL AND error IS NULL;
    CREATE INDEX IF NOT EXISTS ticketrail_outbox_refused ON ticketrail_outbox (id) WHERE error IS NOT NULL;
    CREATE INDEX IF NOT EXISTS ticketrail_outbox_held_up ON ticketrail_outbox (id) WHERE waits_for IS NOT NULL AND published_at IS NULL;
    -- For the purge.
    CREATE INDEX IF NOT EXISTS ticketrail_outbox_published ON ticketrail_outbox (published_at) WHERE published_at IS NOT NULL;

    -- The number of shards, 1 to 64. Each has a relay of its own, and an aggregate belongs to one shard. More than one helps only
    -- where one relay is too slow. \`rail outbox install --shards 4\` changes it, and gives the rows that wait to their new shards.
    IF to_regprocedure(installed_in || '.ticketrail_outbox_shards()') IS NULL THEN
        IF to_regprocedure(moved_from || '.ticketrail_outbox_shards()') IS NULL THEN
            CREATE FUNCTION ticketrail_outbox_shards() RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT 1';
        ELSE
            EXECUTE 'SELECT ' || moved_from || '.ticketrail_outbox_shards()' INTO shards;
            EXECUTE 'CREATE FUNCTION ticketrail_outbox_shards() RETURNS int LANGUAGE sql IMMUTABLE AS ' || quote_literal('SELECT ' || shards);
        END IF;
    END IF;

    IF to_regclass(installed_in || '.ticketrail_outbox_id') IS NULL THEN
        -- Without a cache: a later row must never get a lower number.
        CREATE SEQUENCE ticketrail_outbox_id CACHE 1;
        PERFORM setval('ticketrail_outbox_id', pg_sequence_last_value(to_regclass(moved_from || '.ticketrail_outbox_id')));
    END IF;

    -- Moves the sequence past the rows, for any role. Returns its new value, or NULL if it was not behind.
    CREATE OR REPLACE FUNCTION ticketrail_outbox_catch_up() RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER SET search_path FROM CURRENT
        -- So a policy that would hide rows raises an error.
        SET row_security = off
    AS $function$
    DECLARE
        last_id bigint;
    BEGIN
        BEGIN
            IF row_security_active('ticketrail_outbox') THEN
                -- Writers queue behind this lock.
                SET LOCAL lock_timeout = '200ms';
                ALTER TABLE ticketrail_outbox NO FORCE ROW LEVEL SECURITY;
            END IF;
            SELECT max(id) INTO last_id FROM ticketrail_outbox;
            -- This undoes the block and releases its locks, but keeps the variable.
            RAISE SQLSTATE 'TR000';
        EXCEPTION WHEN SQLSTATE 'TR000' THEN
        END;
        RETURN (SELECT setval('ticketrail_outbox_id', last_id) FROM ticketrail_outbox_id WHERE last_id >= last_value + is_called::int);
    END
    $function$;
    GRANT EXECUTE ON FUNCTION ticketrail_outbox_catch_up() TO PUBLIC;

    -- Counts the ids that rows have given up at their commit, so that a resend can tell those gaps from purged rows.
    CREATE SEQUENCE IF NOT EXISTS ticketrail_outbox_renumbered;
    GRANT SELECT ON SEQUENCE ticketrail_outbox_renumbered TO PUBLIC;

    -- Where the rows go: the first relay writes it, and a relay to another place refuses to work. Otherwise two relays could send the
    -- same rows to two places. \`rail outbox move\` deletes the row, and the next relay writes its own.
    CREATE TABLE IF NOT EXISTS ticketrail_outbox_home (
        only_one  boolean PRIMARY KEY DEFAULT true CHECK (only_one),
        cluster   text    NOT NULL,
        namespace text    NOT NULL,
        singleton text    NOT NULL
    );

    CREATE OR REPLACE FUNCTION ticketrail_outbox_insert() RETURNS trigger LANGUAGE plpgsql
        -- So that your service needs only the right to insert rows, and finds the sequence from any schema.
        SECURITY DEFINER SET search_path FROM CURRENT
    AS $function$
    DECLARE
        outbox oid := coalesce(pg_partition_root(TG_RELID), TG_RELID);
        -- The transaction's setting with the first id that it has drawn under the lock.
        locked_from text;
    BEGIN
        -- The trigger has an argument if the commit takes this lock. So a table that is restored alone still takes one of the two.
        -- A commit cannot order rows that a policy hides from it. A forced one may apply only then: a cascade suspends it.
        IF NEW.aggregate IS NOT NULL AND (TG_NARGS = 0 OR row_security_active(outbox)
            OR (SELECT relrowsecurity AND relforcerowsecurity FROM pg_class WHERE oid = outbox))
        THEN
            PERFORM pg_advisory_xact_lock(hashtext('ticketrail_outbox'), hashtext(NEW.aggregate));
            locked_from := 'ticketrail.outbox_' || outbox || '_locked_from';
        END IF;
        NEW.id := nextval('ticketrail_outbox_id');
        IF locked_from IS NOT NULL AND coalesce(current_setting(locked_from, true), '') = '' THEN
            locked_from := set_config(locked_from, NEW.id::text, true);
        END IF;
        NEW.shard := mod(abs(coalesce(hashtext(NEW.aggregate), NEW.id)), ticketrail_outbox_shards());
        -- Otherwise the relay could send a row that PostgreSQL forgets when it crashes.
        IF current_setting('synchronous_commit') = 'off' THEN
            PERFORM set_config('synchronous_commit', 'on', true);
        END IF;
        RETURN NEW;
    END
    $function$;

    -- Within an aggregate, ids must follow the commits. So a committing transaction locks its aggregates, and draws new ids if another
    -- has committed a higher one for them. It takes these locks last of all, and in ascending order, so they are never part of a deadlock.
    CREATE OR REPLACE FUNCTION ticketrail_outbox_commit() RETURNS trigger LANGUAGE plpgsql
        SECURITY DEFINER SET search_path FROM CURRENT
        -- It finds its rows by their ctid. A scan would make unrelated SERIALIZABLE transactions fail.
        SET enable_seqscan = off SET jit = off
    AS $function$
    DECLARE
        outbox oid := coalesce(pg_partition_root(TG_RELID), TG_RELID);
        -- The transaction's settings hold what its rows have noted so far. The hashes of their aggregates, each as 8 hex digits and a
        -- comma, are those of all outboxes in the database, whose locks must have one order.
        hashes text := coalesce(current_setting('ticketrail.outbox_hashes', true), '');
        -- The others are of this outbox: the number of rows, and their ids and ctids in batches of 1,000.
        notes text := 'ticketrail.outbox_' || to_regclass('ticketrail_outbox')::oid;
        noted int := coalesce(nullif(current_setting(notes || '_rows', true), ''), '0');
        batch text := notes || '_batch_' || noted / 1000;
        -- The last of those ids, or 0 if they have gaps.
        last_id bigint := CASE WHEN noted > 0 THEN current_setting(notes || '_last_id') END;
        -- PostgreSQL has room for only a few thousand locks. With more aggregates than this, a transaction locks the whole outbox.
        most int := least(current_setting('max_locks_per_transaction')::int * current_setting('max_connections')::int / 4, 4096);
        own text := lpad(to_hex(hashtext(NEW.aggregate)), 8, '0') || ',';
        place tid := NEW.ctid;
        hash int;
        own_ids bigint[];
        places tid[];
        old_ids bigint[];
        new_ids bigint[];
        changed int;
    BEGIN
        -- The call has taken the lock.
        IF NEW.id >= nullif(current_setting('ticketrail.outbox_' || outbox || '_locked_from', true), '')::bigint THEN
            RETURN NULL;
        ELSIF TG_OP = 'INSERT' AND NEW.aggregate IS NOT NULL AND row_security_active(outbox) THEN
            RAISE serialization_failure USING MESSAGE = 'cannot order the rows of ticketrail_outbox: row-level security applies to '
                || current_user || ' at the commit, but did not at the call',
                HINT = 'Retry the transaction. If it fails again, install the outbox as a superuser.';
        END IF;
        IF TG_OP = 'INSERT' THEN
            IF noted = 0 THEN
                IF own IS NULL THEN
                    RETURN NULL;
                END IF;
                -- The update calls this function once more, after all other deferred checks: those may wait for locks of their own.
                SET CONSTRAINTS ticketrail_outbox_order DEFERRED;
                UPDATE ticketrail_outbox SET event_id = event_id WHERE ctid = NEW.ctid AND id + 0 = NEW.id RETURNING ctid INTO place;
                IF NOT FOUND THEN
                    UPDATE ticketrail_outbox SET event_id = event_id WHERE id = NEW.id RETURNING ctid INTO place;
                END IF;
                IF NOT FOUND THEN
                    RETURN NULL;
                END IF;
            END IF;
            IF octet_length(hashes) <= 9 * most AND strpos(hashes, own) = 0 THEN
                hashes := set_config('ticketrail.outbox_hashes', hashes || own, true);
            END IF;
            last_id := CASE WHEN noted = 0 OR NEW.id = nullif(last_id, 0) + 1 THEN NEW.id ELSE 0 END;
            PERFORM set_config(notes || '_rows', (noted + 1)::text, true),
                set_config(notes || '_last_id', last_id::text, true),
                set_config(batch, CASE WHEN mod(noted, 1000) = 0 THEN '' ELSE current_setting(batch) || ';' END
                    || NEW.id || ' ' || place, true);
            RETURN NULL;
        END IF;

        IF noted = 0 THEN
            RETURN NULL;
        END IF;
        PERFORM set_config(notes || '_rows', '0', true);
        IF octet_length(hashes) > 9 * most THEN
            PERFORM pg_advisory_xact_lock(hashtext('ticketrail_outbox_commit'));
        ELSE
            PERFORM pg_advisory_xact_lock_shared(hashtext('ticketrail_outbox_commit'));
            FOR hash IN SELECT ('x' || unnest(string_to_array(rtrim(hashes, ','), ',')))::bit(32)::int ORDER BY 1 LOOP
                PERFORM pg_advisory_xact_lock(hashtext('ticketrail_outbox'), hash);
            END LOOP;
        END IF;
        IF last_id = pg_sequence_last_value('ticketrail_outbox_id') THEN
            RETURN NULL;
        END IF;
        -- A row that another insert's trigger or function has written is noted before that insert's own.
        SELECT array_agg(own_id ORDER BY own_id), array_agg(split_part(entry, ' ', 2)::tid ORDER BY own_id) INTO own_ids, places
            FROM generate_series(0, (noted - 1) / 1000) AS number,
                unnest(string_to_array(current_setting(notes || '_batch_' || number), ';')) AS entry,
                CAST(split_part(entry, ' ', 1) AS bigint) AS own_id;
        -- A transaction with a higher isolation level cannot see the later commits, and must assume one.
        IF current_setting('transaction_isolation') IN ('read committed', 'read uncommitted') THEN
            PERFORM FROM ticketrail_outbox LEFT JOIN unnest(own_ids) AS own_id ON own_id = id
                WHERE id >= own_ids[1] AND aggregate IS NOT NULL
                GROUP BY aggregate HAVING min(own_id) < max(id) FILTER (WHERE own_id IS NULL);
            IF NOT FOUND THEN
                RETURN NULL;
            END IF;
        END IF;
        FOR first_at IN 1 .. noted BY 1000 LOOP
            old_ids := own_ids[first_at : first_at + 999];
            SELECT array_agg(nextval('ticketrail_outbox_id')), count(nextval('ticketrail_outbox_renumbered')) INTO new_ids, changed
                FROM unnest(old_ids);
            UPDATE ticketrail_outbox SET id = new_ids[array_position(old_ids, id)]
                WHERE ctid = ANY (places[first_at : first_at + 999]) AND id + 0 = ANY (old_ids);
            GET DIAGNOSTICS changed = ROW_COUNT;
            -- A row that the transaction has updated has another ctid.
            IF changed < cardinality(old_ids) THEN
                UPDATE ticketrail_outbox SET id = new_ids[array_position(old_ids, id)] WHERE id = ANY (old_ids);
            END IF;
        END LOOP;
        RETURN NULL;
    END
    $function$;

    BEGIN
        EXECUTE 'CREATE TRIGGER ticketrail_outbox_insert BEFORE INSERT ON ticketrail_outbox FOR EACH ROW '
            || 'EXECUTE FUNCTION ticketrail_outbox_insert(' || CASE WHEN locks_at_call THEN '' ELSE 'commit' END || ')';
    EXCEPTION WHEN duplicate_object THEN
    END;
    BEGIN
        EXECUTE 'CREATE CONSTRAINT TRIGGER ticketrail_outbox_defer AFTER INSERT ON ticketrail_outbox INITIALLY DEFERRED FOR EACH ROW '
            || CASE WHEN locks_at_call THEN 'WHEN (false) ' ELSE '' END || 'EXECUTE FUNCTION ticketrail_outbox_commit()';
    EXCEPTION WHEN duplicate_object THEN
    END;
    BEGIN
        CREATE CONSTRAINT TRIGGER ticketrail_outbox_order AFTER UPDATE OF event_id ON ticketrail_outbox INITIALLY DEFERRED
            FOR EACH ROW WHEN (pg_trigger_depth() > 0) EXECUTE FUNCTION ticketrail_outbox_commit();
    EXCEPTION WHEN duplicate_object THEN
    END;

    FOR part IN SELECT 'SEQUENCE ' || relname FROM pg_class
            WHERE oid IN (to_regclass('ticketrail_outbox_id'), to_regclass('ticketrail_outbox_renumbered')) AND relowner <> heir
        UNION SELECT 'FUNCTION ' || proname || '()' FROM pg_proc
            WHERE pronamespace = to_regnamespace(installed_in) AND proname = ANY (functions) AND proowner <> heir
    LOOP
        EXECUTE 'ALTER ' || part || ' OWNER TO ' || heir;
    END LOOP;

    PERFORM ticketrail_outbox_catch_up();
    PERFORM set_config('search_path', callers_path, true);
EXCEPTION WHEN insufficient_privilege OR read_only_sql_transaction OR lock_not_available OR query_canceled OR deadlock_detected
    OR object_in_use
THEN
    IF num_nulls(to_regclass('ticketrail_outbox'), to_regclass('ticketrail_outbox_id'), to_regclass('ticketrail_outbox_home')) > 0 THEN
        RAISE;
    END IF;
    PERFORM set_config('ticketrail.outbox_install', 'failed', true);
    -- The outbox of an earlier release still works.
    RAISE WARNING USING MESSAGE = failure || SQLERRM,
        HINT = 'Run \`rail outbox install\` as its owner, without a timeout.';
END install;

    -- However the install has ended, it reports no success while writes fail, as they can after a change of the table's owner.
    SELECT proowner INTO shut_out FROM pg_trigger JOIN pg_proc ON pg_proc.oid = tgfoid
            JOIN pg_class AS ids ON relnamespace = pronamespace AND relkind = 'S'
                AND (relname = 'ticketrail_outbox_id' OR relname = 'ticketrail_outbox_renumbered' AND tgname = 'ticketrail_outbox_defer')
        WHERE tgrelid = to_regclass('ticketrail_outbox') AND prosecdef AND tgqual IS NULL
            AND tgname IN ('ticketrail_outbox_insert', 'ticketrail_outbox_defer')
            AND NOT (has_schema_privilege(proowner, pronamespace, 'USAGE') AND has_sequence_privilege(proowner, ids.oid, 'USAGE, UPDATE')
                AND (tgname = 'ticketrail_outbox_insert'
                    OR has_table_privilege(proowner, tgrelid, 'SELECT') AND has_table_privilege(proowner, tgrelid, 'UPDATE')));
    IF FOUND THEN
        RAISE insufficient_privilege USING MESSAGE = 'writes to ticketrail_outbox fail, because its functions run as ' || shut_out
            || ', which lacks privileges on the table, its two sequences or their schema; grant them to ' || shut_out
            || ', or let the owner of the table create in its schema and install as a role that inherits from both';
    END IF;
END
$install$;
`;
