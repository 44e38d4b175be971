import { inRange } from "../time.js";
import type { Transition } from "./record.js";
import { SCHEMA } from "./schema.js";
import { asTaskError, Transaction } from "./transaction.js";

/** How long the inbox may stand still between two statements of its own. */
const IDLE_MS = 60_000;

/** What the inbox uses of a `PoolClient` of the package `pg`. */
export interface PostgresConnection {
  /** Runs a statement. */
  query(text: string, values?: unknown[]): Promise<{ rows: unknown[]; rowCount: number | null }>;
  /** Gives the connection back to its pool, or closes it. */
  release(destroy?: boolean): void;
  /** Listens for the loss of the connection. */
  on(event: "error", listener: (error: Error) => void): unknown;
  /** Stops listening. */
  off(event: "error", listener: (error: Error) => void): unknown;
}

/** What the inbox uses of a `Pool` of the package `pg`. */
export interface PostgresPool<Db> {
  /** Takes a connection. */
  connect(): Promise<Db & PostgresConnection>;
  /** Never called. With it, TypeScript infers `Db` from the first of the two signatures that `pg` has. */
  connect(callback: never): void;
  /** Listens for the loss of an idle connection. */
  on(event: "error", listener: (error: Error) => void): unknown;
}

/**
 * An inbox in the table `ticketrail_inbox`. Any number of workers can share it, in any language. It sets nothing outside its own
 * transactions, so it works through a pooler. The pool stays yours to close.
 */
export class PostgresInbox<Db = PostgresConnection> {
  /** The SQL that creates the table, for your own migrations. */
  static readonly schema: string = SCHEMA;
  readonly #pool: PostgresPool<Db>;

  /** An inbox that takes its connections from this pool. */
  constructor(pool: PostgresPool<Db>) {
    this.#pool = pool;
    // Without a listener, a restart of the database ends the process. The pool replaces the connection by itself.
    pool.on("error", () => undefined);
  }

  /** Creates the table, unless it exists. */
  async createTable(): Promise<void> {
    // Two connections that create the same table at once get an error. So they take turns.
    const sql = `SELECT pg_advisory_xact_lock(hashtext('ticketrail_inbox'));${SCHEMA}`;
    await Transaction.run(this.#pool, IDLE_MS, (transaction) => transaction.query(sql, undefined, IDLE_MS));
  }

  /**
   * Deletes the records that changed last more than `keepMs` ago, and returns their number. Call it once a day or so. Make
   * `keepMs` longer than the longest saga, such as 30 days. Records of calls that did not end are kept for at least 400 days.
   */
  async forget(keepMs: number): Promise<number> {
    const sql =
      "DELETE FROM ticketrail_inbox WHERE changed_at < now() - make_interval(secs => $1) AND " +
      "(state IN ('failed', 'done', 'undone') OR changed_at < now() - interval '400 days')";
    const values = [inRange("keepMs", keepMs, 0, Number.MAX_SAFE_INTEGER) / 1000];
    const { rowCount } = await Transaction.run(this.#pool, IDLE_MS, (transaction) => transaction.query(sql, values, Infinity));
    return rowCount ?? 0;
  }

  /** @internal */
  change<T>(key: string, transition: Transition<T>): Promise<T> {
    return this.transact(IDLE_MS, (transaction) => transaction.change(key, transition));
  }

  /** @internal As `Transaction.run`. An error of `work` stays as it is; one of the database becomes a `TaskError`. */
  async transact<T>(idleMs: number, work: (transaction: Transaction<Db>) => Promise<T>): Promise<T> {
    let failure: { error: unknown } | undefined;
    try {
      return await Transaction.run(this.#pool, idleMs, (transaction) =>
        work(transaction).catch((error: unknown) => {
          failure = { error };
          throw error;
        }),
      );
    } catch (error) {
      throw failure ? failure.error : asTaskError(error);
    }
  }
}
