-- Runs after a handler, in its transaction. `ticketrail.search_path` and `ticketrail.role` are the settings from before it.
DO $after$
DECLARE
    -- `RESET ALL` empties both. It leaves the role as it is, and asks for the default path.
    old_path text := nullif(current_setting('ticketrail.search_path'), '');
    old_role text := nullif(current_setting('ticketrail.role'), '');
    has_other_path boolean := current_setting('search_path') IS DISTINCT FROM old_path;
    has_other_role boolean := current_setting('role') <> old_role;
    -- Set by an SDK that has begun the transaction itself, and has saved the settings before any `SET LOCAL`.
    of_session boolean := coalesce(current_setting('ticketrail.of_session', true) = 'on', false);
    handlers_inbox regclass;
    is_local boolean;
    -- Whether the handler's settings may stay in force after this transaction.
    may_last boolean := old_path IS NULL;
BEGIN
    -- The inbox's statements have taken the snapshot, so what the handler reads under a table's lock may be stale. DDL takes such locks
    -- too: on what it changes, on the other partitions, on the table of an index or a foreign key, and on what a dropped object was of.
    IF current_setting('transaction_isolation') = 'repeatable read' THEN
        PERFORM FROM (
            SELECT relkind IN ('r', 'p') AND relpersistence <> 't'
                    AND min(age(pg_class.xmin)) OVER (PARTITION BY relation) > 0 AS is_unchanged_table,
                relkind = 'p' OR relispartition OR starts_with(mode, 'Share') AS may_be_neighbour,
                bool_or(age(pg_class.xmin) <= 0 AND relpersistence <> 't') OVER () AS has_changed,
                bool_or(relkind IS NULL) OVER () AS has_dropped
            FROM pg_locks LEFT JOIN pg_class ON pg_class.oid = relation WHERE pid = pg_backend_pid() AND locktype = 'relation'
                AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')
        ) AS locked WHERE is_unchanged_table AND NOT has_dropped AND NOT (has_changed AND may_be_neighbour);
        IF FOUND THEN
            RAISE active_sql_transaction USING MESSAGE = 'expected no LOCK TABLE in a handler at REPEATABLE READ, whose snapshot is '
                'older than the lock; use READ COMMITTED or SERIALIZABLE';
        END IF;
    END IF;
    IF has_other_path OR has_other_role THEN
        -- The handler's deferred checks run under its own settings.
        SET CONSTRAINTS ALL IMMEDIATE;
        handlers_inbox := to_regclass('ticketrail_inbox');
    END IF;
    IF of_session THEN
        PERFORM set_config('role', old_role, false), set_config('search_path', old_path, false);
        RETURN;
    END IF;
    -- A default comes back for the session, since the handler may have changed that. Any other value may have been a local one.
    IF has_other_role THEN
        is_local := old_role <> set_config('role', NULL, true);
        may_last := may_last OR is_local;
        PERFORM set_config('role', old_role, is_local);
    END IF;
    IF has_other_path THEN
        is_local := coalesce(old_path <> set_config('search_path', NULL, true), false);
        may_last := may_last OR is_local;
        PERFORM set_config('search_path', old_path, is_local);
    END IF;
    IF old_path IS NULL THEN
        handlers_inbox := to_regclass('ticketrail_inbox');
    END IF;
    -- Records would go to a table in which other workers do not look. This transaction has locked the right one, and its rollback
    -- takes the settings back.
    IF may_last AND handlers_inbox IS NOT NULL THEN
        PERFORM FROM pg_locks WHERE pid = pg_backend_pid() AND relation = handlers_inbox AND mode = 'RowExclusiveLock';
        IF NOT FOUND THEN
            RAISE object_not_in_prerequisite_state USING MESSAGE = 'expected a handler whose search path leads to the same '
                'ticketrail_inbox as that of its connection; set the path and the role back with a plain SET before it returns';
        END IF;
    END IF;
END
$after$
