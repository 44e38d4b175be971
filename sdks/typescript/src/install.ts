// An install that cannot upgrade the tables only raises a warning of PostgreSQL, which drivers and ORMs drop. So this looks at the result.

import { warnOnConsole } from "./options.js";
import { SCHEMA as OUTBOX_SCHEMA } from "./outbox/schema.js";
import { SCHEMA as INBOX_SCHEMA } from "./saga/schema.js";

interface Tables {
  schema: string;
  /** Gives a row if a part is missing. */
  lacking: string;
  warning: string;
}

const CAUSES = "a timeout, a lock or a missing privilege has stopped the install. Call installSchema as the table's owner";

export const INBOX_TABLES: Tables = {
  schema: INBOX_SCHEMA,
  lacking: `SELECT 1 AS lacking WHERE NOT EXISTS (SELECT FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid
    WHERE indrelid = to_regclass('ticketrail_inbox') AND relname = 'ticketrail_inbox_age' AND indisvalid)`,
  warning: `ticketrail_inbox is pruned without an index: ${CAUSES}, while no long handler runs.`,
};

export const OUTBOX_TABLES: Tables = {
  schema: OUTBOX_SCHEMA,
  lacking: `SELECT 1 AS lacking WHERE num_nulls(to_regclass('ticketrail_outbox_id'), to_regclass('ticketrail_outbox_renumbered'),
      to_regclass('ticketrail_outbox_home'), to_regprocedure('ticketrail_outbox_shards()'),
      to_regclass('ticketrail_outbox_waiting'), to_regclass('ticketrail_outbox_refused'),
      to_regclass('ticketrail_outbox_held_up'), to_regclass('ticketrail_outbox_published')) > 0
    OR (SELECT count(*) FROM pg_trigger WHERE tgrelid = to_regclass('ticketrail_outbox')
      AND tgname IN ('ticketrail_outbox_insert', 'ticketrail_outbox_defer', 'ticketrail_outbox_order')) < 3`,
  warning: `ticketrail_outbox is not upgraded: ${CAUSES}, without a timeout.`,
};

/** `run` gives the rows of a statement. */
export async function install(tables: Tables, run: (sql: string) => Promise<unknown[]>): Promise<void> {
  await run(tables.schema);
  if ((await run(tables.lacking)).length > 0) warnOnConsole(tables.warning);
}
