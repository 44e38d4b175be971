// An ORM such as Kysely runs its connect hooks when it gets a connection. The inbox has begun its transaction there by then.

import { textOf } from "../errors.js";
import { within } from "../time.js";
import { TaskError } from "../worker/task.js";
import { isolationOf } from "./isolation.js";
import { LOOKUP_MS, type OwnSettings } from "./knex.js";
import type { PostgresConnection } from "./postgres.js";
import { withUnused } from "./unused.js";

const SCHEMA_OF_INBOX = "(pg_identify_object('pg_class'::regclass, to_regclass('ticketrail_inbox'), 0)).schema";

/** Runs between the hooks and the ORM's BEGIN. A path that is set later ends with the handler. */
export const NOTE_INBOX = `SELECT set_config('ticketrail.hooks_inbox', ${SCHEMA_OF_INBOX}, true)`;

const LEFT_BY_HOOKS = `SELECT current_setting('default_transaction_read_only') AS read_only,
  current_setting('default_transaction_isolation') AS level, current_setting('ticketrail.hooks_inbox', true) AS schema`;

interface Row {
  read_only: string;
  level: string;
  schema: string | null;
}

/** The hooks of the ORM on one inbox's pool. */
export class ConnectHooks {
  /** Where a connection that the ORM has not used finds the inbox. */
  #ownSchema: Promise<string | null> | undefined;

  constructor(private readonly pool: object) {}

  /** What they would have given a transaction that began after them. */
  async settings(connection: PostgresConnection): Promise<OwnSettings> {
    const row = (await connection.query(LEFT_BY_HOOKS)).rows[0] as Row;
    const own = await (this.#ownSchema ??= this.#lookUp());
    // A record's table would depend on whether the ORM has used the connection before.
    if (own && row.schema && own !== row.schema) {
      const text = `expected the ticketrail_inbox in ${own}, but the ORM's connect hook leads to that in ${row.schema}`;
      throw TaskError.retry("ROLLED_BACK", `${text}; set the search_path on the pool`);
    }
    return { isolation: isolationOf(row.level), isReadOnly: row.read_only === "on" };
  }

  async #lookUp(): Promise<string | null> {
    const found = withUnused(this.pool, (session) => session.query(`SELECT ${SCHEMA_OF_INBOX}`));
    if (!found) return null;
    try {
      const { rows } = await within(found, LOOKUP_MS, () => new Error(`it was silent for ${LOOKUP_MS} ms`));
      return (rows[0] as Pick<Row, "schema">).schema;
    } catch (cause) {
      this.#ownSchema = undefined;
      throw TaskError.unavailable(`expected a new connection of the inbox's pool, but ${textOf(cause)}`, { cause });
    }
  }
}
