-- The inbox of a participant: one row for each step of each saga. Whoever changes it must lock the row first.
CREATE TABLE IF NOT EXISTS ticketrail_inbox (
    -- NAMESPACE|DEFINITION|STEP|do|ID, as the message of the step carries it.
    key text PRIMARY KEY,
    -- begun: a call may have had an effect; failed: it certainly had none; done: it had one; undoing: an undo has begun, and all
    -- calls are refused; undone: there is nothing more to undo.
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
