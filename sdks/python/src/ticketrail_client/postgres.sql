-- The inbox: what workers remember of steps, undos and messages. Whoever changes a row must lock it first.
--
-- It is one statement. It creates what is missing, so it also upgrades the inbox of an earlier release, and keeps all rows.
DO $install$
BEGIN
    -- Two programs that do this at one time do it one after the other.
    PERFORM pg_advisory_xact_lock(hashtext('ticketrail_inbox'));
    -- Opening a table makes this session see what the other one has created.
    PERFORM FROM pg_trigger LIMIT 1;
    -- `IF NOT EXISTS` alone needs the right to create tables, and for an index it waits for all running handlers.
    IF to_regclass(quote_ident(current_schema()) || '.ticketrail_inbox') IS NULL THEN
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
    IF to_regclass(quote_ident(current_schema()) || '.ticketrail_inbox_age') IS NULL THEN
        BEGIN
            -- For pruning. Markers and the records of sagas are kept for different times.
            CREATE INDEX ticketrail_inbox_age ON ticketrail_inbox (starts_with(key, '|'), changed_at);
        EXCEPTION WHEN insufficient_privilege THEN
            RAISE WARNING USING MESSAGE = 'ticketrail_inbox is pruned without an index: ' || SQLERRM, HINT = 'Run this as its owner.';
        END;
    END IF;
END
$install$;
