// Knex takes any connection that it is handed, so its own database and settings count for nothing unless the inbox looks them up.

import { textOf } from "../errors.js";
import { within } from "../time.js";
import { TaskError } from "../worker/task.js";
import { isolationOf, type Isolation } from "./isolation.js";
import type { PostgresConnection } from "./postgres.js";

/** How long it may take to open a connection of Knex's and to read its settings. */
const LOOKUP_MS = 15_000;

/** The start of the server tells databases with one name apart. Numbers are text, so that type parsers do not matter. */
const IDENTITY = `SELECT current_database()::text AS database, session_user::text AS login,
  extract(epoch FROM pg_postmaster_start_time())::text AS started`;
/** Only what was set for Knex. Its defaults must not replace what was set for the inbox's pool. */
const SETTINGS = `SELECT name, current_setting(name) AS value FROM pg_settings
  WHERE name IN ('default_transaction_isolation', 'default_transaction_read_only', 'search_path', 'statement_timeout',
    'lock_timeout', 'TimeZone')
  AND (source IN ('client', 'session') OR source IN ('user', 'database user') AND session_user <> ?)
  UNION ALL SELECT 'role', current_setting('role') WHERE current_setting('role') <> 'none' ORDER BY name`;

/** What a Knex transaction begun within another one has. */
interface Nested {
  isolationLevel?: unknown;
  readOnly?: unknown;
  savepoint(connection: unknown): Promise<unknown>;
}

/** What the inbox uses of Knex's `Client`. */
interface KnexClient {
  config: { searchPath?: string | string[]; connectionPool?: unknown };
  /** The same for all transactions of a Knex, and for its copies by `withUserParams`. */
  logger?: object;
  pool?: unknown;
  transaction(work: (tx: KnexTransaction) => unknown, ...rest: unknown[]): Nested;
  raw(sql: string, values?: unknown[]): PromiseLike<{ rows: unknown[] }>;
  destroy(): Promise<unknown>;
}

export interface KnexTransaction {
  client: KnexClient;
}

/** What an ORM's own connections would give a transaction. */
export interface OwnSettings {
  isolation?: Isolation | undefined;
  isReadOnly?: boolean;
  /** The others, as a JSON object. */
  settings?: string | undefined;
}

interface Identity {
  database: string;
  login: string;
  started: string;
}

export function isKnex(tx: unknown): tx is KnexTransaction {
  return typeof tx === "function" && typeof (tx as Partial<KnexTransaction>).client?.transaction === "function";
}

/** The Knex instances that one inbox has met. */
export class KnexSettings {
  readonly #known = new WeakMap<object, Promise<OwnSettings>>();

  /** `pool` is the inbox's. */
  constructor(private readonly pool: object) {}

  /** Looks them up once for each Knex, and refuses one of another database. `connection` is the inbox's. */
  async of(tx: unknown, connection: PostgresConnection): Promise<OwnSettings> {
    if (!isKnex(tx) || tx.client.config.connectionPool === this.pool) return {};
    const key = tx.client.logger ?? tx.client.config;
    let known = this.#known.get(key);
    if (!known) {
      known = within(lookUp(tx.client, connection), LOOKUP_MS, () => new Error(`it was silent for ${LOOKUP_MS} ms`));
      this.#known.set(key, known);
    }
    return known.catch((cause: unknown) => {
      this.#known.delete(key);
      if (cause instanceof TaskError) throw cause;
      throw TaskError.unavailable(`expected to read the settings of Knex's own connection, but ${textOf(cause)}`, { cause });
    });
  }
}

async function lookUp(client: KnexClient, connection: PostgresConnection): Promise<OwnSettings> {
  // A transaction has no link to its pool. This one is made in the same way, and no request of the application has used it.
  const own = new (client.constructor as new (config: object) => KnexClient)({
    ...client.config,
    postProcessResponse: undefined,
  });
  if (!own.pool) {
    const schemas = [client.config.searchPath || []].flat().map((name) => `"${name.replaceAll('"', '""')}"`);
    return settingsOf(schemas.length > 0 ? { search_path: schemas.join(", ") } : {});
  }
  try {
    const [ours, theirs] = [await connection.query(IDENTITY), await own.raw(IDENTITY)].map(({ rows }) => rows[0] as Identity);
    requireSame(ours!, theirs!);
    const rows = (await own.raw(SETTINGS, [ours!.login])).rows as { name: string; value: string }[];
    return settingsOf(Object.fromEntries(rows.map(({ name, value }) => [name, value])));
  } finally {
    await own.destroy();
  }
}

function requireSame(ours: Identity, theirs: Identity): void {
  if (ours.database === theirs.database && ours.started === theirs.started) return;
  const other = `${theirs.database}${ours.started === theirs.started ? "" : " on another server"}`;
  throw TaskError.retry("ROLLED_BACK", `expected Knex on the inbox's database ${ours.database}, but it is set up for ${other}`);
}

function settingsOf(all: Record<string, string>): OwnSettings {
  const { default_transaction_isolation: level, default_transaction_read_only: readOnly, ...others } = all;
  return {
    isolation: level === undefined ? undefined : isolationOf(level),
    isReadOnly: readOnly === "on",
    settings: Object.keys(others).length > 0 ? JSON.stringify(others) : undefined,
  };
}
