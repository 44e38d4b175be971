-- The inbox: what workers remember of steps, undos and messages. Whoever changes a row must lock it first.
--
-- It is one statement. It creates what is missing, so it also upgrades the inbox of an earlier release, and keeps all rows.
DO $install$
DECLARE
    callers_timeout text := current_setting('lock_timeout');
    age_index regclass;
    is_valid boolean;
BEGIN
    -- Two programs that do this at one time do it one after the other.
    PERFORM pg_advisory_xact_lock(hashtext('ticketrail_inbox'));
    -- Opening a table makes this session see what the other one has created.
    PERFORM FROM pg_trigger LIMIT 1;
    -- `IF NOT EXISTS` alone needs the right to create tables, and for an index it waits for all running handlers. It would also
    -- hide an inbox that is later in the search path. One that this role may not write to is another service's.
    IF has_table_privilege(to_regclass('ticketrail_inbox'), 'INSERT') IS NOT TRUE THEN
        CREATE TABLE IF NOT EXISTS ticketrail_inbox (
            -- Of a step: NAMESPACE|DEFINITION|STEP|do|ID. That of a processed marker begins with `|`.
            key text PRIMARY KEY,
            -- begun: a call may have had an effect; failed: it certainly had none; done: it had one; undoing: an undo has begun, and
            -- all calls are refused; undone: there is nothing more to undo.
            state text NOT NULL CHECK (state IN ('new', 'begun', 'failed', 'done', 'undoing', 'undone')),
            -- Of a call that began: whether an earlier one had begun too, and did not end.
            repeated boolean NOT NULL DEFAULT false,
            -- How many attempts have begun. It only grows.
            epoch bigint NOT NULL DEFAULT 0,
            -- What the worker told the saga, as protobuf: a ticketrail.v1.CommitRequest.
            result bytea,
            -- Since when calls have been refused.
            undoing_since timestamptz,
            changed_at timestamptz NOT NULL DEFAULT now()
        );
    END IF;
    SELECT indexrelid, indisvalid INTO age_index, is_valid FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid
        WHERE indrelid = to_regclass('ticketrail_inbox') AND relname = 'ticketrail_inbox_age';
    IF is_valid IS NOT TRUE THEN
        -- Other handlers queue behind this lock, so a long one is not waited for. The next install tries again.
        PERFORM set_config('lock_timeout', '2s', true) WHERE callers_timeout = '0';
        -- A concurrent build was interrupted.
        IF NOT is_valid THEN
            EXECUTE 'DROP INDEX ' || age_index;
        END IF;
        -- For pruning. Markers and the records of sagas are kept for different times.
        CREATE INDEX ticketrail_inbox_age ON ticketrail_inbox (starts_with(key, '|'), changed_at);
        PERFORM set_config('lock_timeout', callers_timeout, true);
    END IF;
EXCEPTION WHEN insufficient_privilege OR read_only_sql_transaction OR lock_not_available OR query_canceled OR deadlock_detected THEN
    IF to_regclass('ticketrail_inbox') IS NULL THEN
        RAISE;
    END IF;
    -- The inbox of an earlier release still works.
    RAISE WARNING USING MESSAGE = 'ticketrail_inbox is pruned without an index: ' || SQLERRM,
        HINT = 'Run this as its owner, while no long handler runs.';
END
$install$;
