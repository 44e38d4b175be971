import { DAY_MS, inRange } from "../time.js";
import type { Job } from "../worker/job.js";
import { ormSession, plainSession } from "./orm.js";
import type { Transition } from "./record.js";
import { SCHEMA } from "./schema.js";
import { asTaskError, Transaction, type Source } from "./transaction.js";

/** How long the inbox may stand still between two statements of its own. */
const IDLE_MS = 60_000;
/** The most markers that one transaction deletes. */
const PRUNED_MAX = 10_000;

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

/** The options of a {@link PostgresInbox}. */
export interface PostgresInboxOptions {
  /**
   * Its workers delete the table's processed markers after this time, those of other queues too. Make it longer than a message
   * can wait, also as a dead letter. Default 30 days.
   */
  keepMarkersMs?: number | undefined;
}

/** Calls `run` in a transaction of an ORM, as in `(run) => db.transaction(run)`. `connection` is the inbox's. */
export type OrmTransaction<Tx, Db> = (run: (tx: Tx) => Promise<void>, connection: Db) => PromiseLike<unknown>;

/**
 * An inbox in the table `ticketrail_inbox`. Any number of workers can share it, in any language. It sets nothing outside its own
 * transactions, so it works through a pooler. The pool stays yours to close.
 */
export class PostgresInbox<Db = PostgresConnection> {
  /** The SQL that creates the table, for your own migrations. */
  static readonly schema: string = SCHEMA;
  #source: Source<Db>;
  readonly #keepMarkersMs: number;

  /** An inbox that takes its connections from this pool. */
  constructor(pool: PostgresPool<Db>, options: PostgresInboxOptions = {}) {
    this.#source = { pool, session: plainSession };
    this.#keepMarkersMs = inRange("keepMarkersMs", options.keepMarkersMs, 1, 36_500 * DAY_MS) ?? 30 * DAY_MS;
    // Without a listener, a restart of the database ends the process. The pool replaces the connection by itself.
    pool.on("error", () => undefined);
  }

  /**
   * The same inbox, whose handlers get the transaction of an ORM in place of a connection. The ORM must use the inbox's pool, or
   * begin on `connection`. Its transaction then becomes a savepoint in the inbox's. For that, this wraps the pool's `connect`.
   */
  withOrm<Tx>(transaction: OrmTransaction<Tx, Db>): PostgresInbox<Tx> {
    const { pool } = this.#source;
    const inbox = new PostgresInbox<Tx>(pool as PostgresPool<Tx>, { keepMarkersMs: this.#keepMarkersMs });
    inbox.#source = { pool, session: ormSession(pool, transaction as OrmTransaction<Tx, unknown>) };
    return inbox;
  }

  /** Creates the table, unless it exists. */
  async createTable(): Promise<void> {
    // Two connections that create the same table at once get an error. So they take turns.
    const sql = `SELECT pg_advisory_xact_lock(hashtext('ticketrail_inbox'));${SCHEMA}`;
    await Transaction.run(this.#source, IDLE_MS, (transaction) => transaction.query(sql, undefined, IDLE_MS));
  }

  /**
   * Deletes the records that changed last more than `keepMs` ago, and returns their number. Call it once a day or so. Make
   * `keepMs` longer than the longest saga, such as 30 days. Records of calls that did not end are kept for at least 400 days.
   * It leaves processed markers alone.
   */
  async forget(keepMs: number): Promise<number> {
    const sql =
      "DELETE FROM ticketrail_inbox WHERE key NOT LIKE '|%' AND changed_at < now() - make_interval(secs => $1) AND " +
      "(state IN ('failed', 'done', 'undone') OR changed_at < now() - interval '400 days')";
    const values = [inRange("keepMs", keepMs, 0, Number.MAX_SAFE_INTEGER) / 1000];
    const { rowCount } = await Transaction.run(this.#source, IDLE_MS, (transaction) => transaction.query(sql, values, Infinity));
    return rowCount ?? 0;
  }

  /** @internal Deletes a batch of old markers, and says whether there may be more. */
  async pruneMarkers(): Promise<boolean> {
    const sql = `DELETE FROM ticketrail_inbox WHERE key IN (SELECT key FROM ticketrail_inbox
      WHERE key LIKE '|%' AND changed_at < now() - make_interval(secs => $1) LIMIT ${PRUNED_MAX} FOR UPDATE SKIP LOCKED)`;
    const values = [this.#keepMarkersMs / 1000];
    const { rowCount } = await Transaction.run(this.#source, IDLE_MS, (transaction) =>
      transaction.query(sql, values, 10 * IDLE_MS),
    );
    return rowCount === PRUNED_MAX;
  }

  /** @internal It ends when its message is given up: a handler that ignores its signal must not keep the connection. */
  transactFor<T>(job: Job, idleMs: number, work: (transaction: Transaction<Db>) => Promise<T>): Promise<T> {
    const { signal } = job.task;
    job.dropEarlierProgress();
    return this.transact(idleMs, (transaction) => {
      if (signal.aborted) transaction.abandon();
      else signal.addEventListener("abort", () => transaction.abandon());
      return work(transaction);
    });
  }

  /** @internal */
  change<T>(key: string, transition: Transition<T>): Promise<T> {
    return this.transact(IDLE_MS, (transaction) => transaction.change(key, transition));
  }

  /** @internal As `Transaction.run`. An error of `work` stays as it is; one of the database becomes a `TaskError`. */
  async transact<T>(idleMs: number, work: (transaction: Transaction<Db>) => Promise<T>): Promise<T> {
    let failure: { error: unknown } | undefined;
    try {
      return await Transaction.run(this.#source, idleMs, (transaction) =>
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
