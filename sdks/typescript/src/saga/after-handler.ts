/** The statement that the SDKs of all languages run after a handler. */
export const AFTER_HANDLER = `\
-- Runs after a handler, in its transaction. \`ticketrail.search_path\` and \`ticketrail.role\` are the settings from before it.
DO $after$
DECLARE
    -- \`RESET ALL\` empties both. It leaves the role as it is, and asks for the default path.
    old_path text := nullif(current_setting('ticketrail.search_path'), '');
    old_role text := nullif(current_setting('ticketrail.role'), '');
    has_other_path boolean := current_setting('search_path') IS DISTINCT FROM old_path;
    has_other_role boolean := current_setting('role') <> old_role;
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
    END IF;
    -- A default comes back for the session, since the handler may have changed that. Any other value may have been a local one.
    IF has_other_role THEN
        PERFORM set_config('role', old_role, old_role <> set_config('role', NULL, true));
    END IF;
    IF has_other_path THEN
        PERFORM set_config('search_path', old_path, coalesce(old_path <> set_config('search_path', NULL, true), false));
    END IF;
END
$after$
`;
