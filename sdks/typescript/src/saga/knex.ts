// Knex takes any connection that it is handed, so its own database and settings count for nothing unless the inbox looks them up.

import { textOf } from "../errors.js";
import { warnOnConsole } from "../options.js";
import { within } from "../time.js";
import { TaskError } from "../worker/task.js";
import { isolationOf, type Isolation } from "./isolation.js";
import type { PostgresConnection } from "./postgres.js";
import { withUnused, type Session } from "./unused.js";

/** How long it may take to open a connection and to read its settings. */
export const LOOKUP_MS = 15_000;
/** How many objects of a wrapper are searched for Knex's transaction, since one of them may lead to the whole application. */
const SEARCHED_MAX = 1_000;

/** The start of the server tells databases with one name apart. Numbers are text, so that type parsers do not matter. */
const IDENTITY = `SELECT current_database()::text AS database, session_user::text AS login,
  extract(epoch FROM pg_postmaster_start_time())::text AS started`;
/** No role: it would come without the application's own settings that its row-level security reads. */
const SETTINGS = `SELECT name, current_setting(name) AS value, source FROM pg_settings WHERE name IN
  ('default_transaction_isolation', 'default_transaction_read_only', 'statement_timeout', 'lock_timeout', 'search_path')
  ORDER BY name`;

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
  raw(sql: string): ReturnType<Session["query"]>;
  acquireConnection(): Promise<unknown>;
  destroy(): Promise<unknown>;
}

export interface KnexTransaction {
  client: KnexClient;
  isTransaction?: boolean;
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

interface Setting {
  name: string;
  value: string;
  source: string;
}

export function isKnex(tx: unknown): tx is KnexTransaction {
  return typeof tx === "function" && typeof (tx as Partial<KnexTransaction>).client?.transaction === "function";
}

/** Knex marks a connection anew for each transaction that it begins there. */
export function knexMarkOn(connection: PostgresConnection): unknown {
  return (connection as { __knexTxId?: unknown }).__knexTxId;
}

/** The transaction that Knex has begun on `connection`: `given`, or a field within it. The connection has no link to it. */
export async function knexIn(given: unknown, connection: PostgresConnection): Promise<KnexTransaction | undefined> {
  const parts = new Set([given]);
  for (const part of parts) {
    if (isKnex(part)) {
      if (part.isTransaction && (await part.client.acquireConnection()) === connection) return part;
    } else if (parts.size < SEARCHED_MAX && hasFields(part)) {
      for (const key of Reflect.ownKeys(part)) {
        const value: unknown = Reflect.getOwnPropertyDescriptor(part, key)?.value;
        if (typeof value === "object" || typeof value === "function") parts.add(value);
      }
    }
  }
  // A refusal would also stop the programs whose Knex has no settings of its own.
  warnOnConsole(
    "withOrm hides Knex's transaction, so Knex's database is not checked, and handlers have the isolation level, timeouts and " +
      "search path of the inbox's pool; pass the transaction to run, or an object with it in a public field",
  );
  return undefined;
}

function hasFields(value: unknown): value is object {
  return typeof value === "function" || (typeof value === "object" && value !== null && !ArrayBuffer.isView(value));
}

/** The Knex instances that one inbox has met. */
export class KnexSettings {
  readonly #known = new WeakMap<object, Promise<OwnSettings>>();

  /** `pool` is the inbox's. */
  constructor(private readonly pool: object) {}

  /** Looks them up once for each Knex, and refuses one of another database. `connection` is the inbox's. */
  async of(tx: KnexTransaction | undefined, connection: PostgresConnection): Promise<OwnSettings> {
    if (!tx || tx.client.config.connectionPool === this.pool) return {};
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
  const { connectionPool } = client.config;
  const unused = withUnused(connectionPool, (session) => setFor(session, connection));
  if (unused) return settingsOf(await unused);
  // A transaction has no link to its pool. This one is made in the same way, and is unused unless it is a `connectionPool`.
  const own = new (client.constructor as new (config: object) => KnexClient)({
    ...client.config,
    postProcessResponse: undefined,
  });
  if (!own.pool) {
    const schemas = [client.config.searchPath || []].flat().map((name) => `"${name.replaceAll('"', '""')}"`);
    return settingsOf(schemas.length > 0 ? [{ name: "search_path", value: schemas.join(", ") }] : []);
  }
  try {
    const set = await setFor({ query: (sql) => own.raw(sql) }, connection);
    return settingsOf(connectionPool ? await asOpened(set, connection) : set);
  } finally {
    await own.destroy();
  }
}

/** Only what was set for Knex. Its defaults must not replace what was set for the inbox's pool. */
async function setFor(knex: Session, inbox: Session): Promise<Setting[]> {
  const [ours, theirs] = [await inbox.query(IDENTITY), await knex.query(IDENTITY)].map(({ rows }) => rows[0] as Identity);
  requireSame(ours!, theirs!);
  const sources = ["client", "session", ...(ours!.login === theirs!.login ? [] : ["user", "database user"])];
  return ((await knex.query(SETTINGS)).rows as Setting[]).filter(({ source }) => sources.includes(source));
}

/** On a used connection, a SET may be that of a connect hook or of one request. It can be neither copied nor ignored. */
async function asOpened(set: Setting[], inbox: Session): Promise<Setting[]> {
  const ours = new Map(((await inbox.query(SETTINGS)).rows as Setting[]).map(({ name, value }) => [name, value]));
  const unclear = set.find(({ name, value, source }) => source === "session" && ours.get(name) !== value);
  if (!unclear) return set.filter(({ source }) => source !== "session");
  const text = `expected Knex's connectionPool to have the inbox's ${unclear.name}, but it is set to ${unclear.value}`;
  throw TaskError.retry("ROLLED_BACK", `${text}; give both one pool`);
}

function requireSame(ours: Identity, theirs: Identity): void {
  if (ours.database === theirs.database && ours.started === theirs.started) return;
  const other = `${theirs.database}${ours.started === theirs.started ? "" : " on another server"}`;
  throw TaskError.retry("ROLLED_BACK", `expected Knex on the inbox's database ${ours.database}, but it is set up for ${other}`);
}

function settingsOf(set: Omit<Setting, "source">[]): OwnSettings {
  const all = Object.fromEntries(set.map(({ name, value }) => [name, value]));
  const { default_transaction_isolation: level, default_transaction_read_only: readOnly, ...others } = all;
  return {
    isolation: level === undefined ? undefined : isolationOf(level),
    isReadOnly: readOnly === "on",
    settings: Object.keys(others).length > 0 ? JSON.stringify(others) : undefined,
  };
}
