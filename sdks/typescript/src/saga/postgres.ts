import { ConfigError } from "../errors.js";
import { INBOX_TABLES, install } from "../install.js";
import { checkOptions, INBOX } from "../options.js";
import { DAY_MS, inRange, now, sleep } from "../time.js";
import { Connections } from "../worker/connections.js";
import type { Job } from "../worker/job.js";
import { TaskError } from "../worker/task.js";
import { ISOLATIONS, type Isolation } from "./isolation.js";
import { ormSession, OtherSetup, plainSession, type Session, type Setup } from "./orm.js";
import { ROWS, type Pruning } from "./pruning.js";
import { LONGEST_KEPT_MS, type Transition } from "./record.js";
import { SCHEMA } from "./schema.js";
import { asTaskError, SERIALIZATION_FAILURE, Transaction, type Begin } from "./transaction.js";

/** How long it may take to create the table, or the index of a large one. */
const INSTALL_MS = 3_600_000;
/** How often a handler's transaction runs at most, before a serialization failure counts as a failure of its message. */
const RUNS_MAX = 20;
/** The longest pause between two runs. */
const RERUN_DELAY_MAX_MS = 250;

const watchedPools = new WeakSet<object>();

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
  /**
   * The isolation level of a handler's transaction. Default: the one that the ORM asks for, or else the database's. After a
   * serialization failure, the transaction and its handler run again, up to 20 times within the timeout.
   */
  isolation?: Isolation | undefined;
}

/** Calls `run` in a transaction of an ORM, as in `(run) => db.transaction(run)`. `connection` is the inbox's. */
export type OrmTransaction<Tx, Db> = (run: (tx: Tx) => Promise<void>, connection: Db) => PromiseLike<unknown>;

/**
 * An inbox in the table `ticketrail_inbox`. Any number of workers can share it, in any language. It sets nothing outside its own
 * transactions, so it works through a pooler. The pool stays yours to close.
 */
export class PostgresInbox<Db = PostgresConnection> {
  /** The SQL that creates or upgrades the table, for your own migrations. */
  static readonly schema: string = SCHEMA;
  readonly #pool: PostgresPool<unknown>;
  readonly #keepMarkersMs: number;
  readonly #isolation: Isolation | undefined;
  #session: Session<Db> = plainSession;
  /** What the next handler will probably want. */
  #expected: Setup;

  /** An inbox that takes its connections from this pool. */
  constructor(pool: PostgresPool<Db>, options: PostgresInboxOptions = {}) {
    const { isolation } = options;
    if (isolation !== undefined && !ISOLATIONS.includes(isolation)) {
      throw new ConfigError(`expected one of ${ISOLATIONS.join(", ")} as isolation, but got ${String(isolation)}`);
    }
    checkOptions("an inbox", options, INBOX);
    this.#pool = pool;
    this.#isolation = isolation;
    this.#expected = { isolation };
    this.#keepMarkersMs = inRange("keepMarkersMs", options.keepMarkersMs, 1, 36_500 * DAY_MS) ?? 30 * DAY_MS;
    // Without a listener, a restart of the database ends the process. The pool replaces the connection by itself.
    if (!watchedPools.has(pool)) pool.on("error", () => undefined);
    watchedPools.add(pool);
  }

  /**
   * The same inbox, whose handlers get the transaction of an ORM in place of a connection. The ORM must use the inbox's pool, or
   * begin on `connection`. Its transaction then becomes a savepoint in the inbox's, which takes on its isolation level. For that,
   * this wraps the pool's `connect`.
   */
  withOrm<Tx>(transaction: OrmTransaction<Tx, Db>): PostgresInbox<Tx> {
    const options = { keepMarkersMs: this.#keepMarkersMs, isolation: this.#isolation };
    const inbox = new PostgresInbox<Tx>(this.#pool as PostgresPool<Tx>, options);
    inbox.#session = ormSession(this.#pool, transaction as OrmTransaction<Tx, unknown>, this.#isolation);
    return inbox;
  }

  /** Creates the table and its index, unless they exist. */
  async createTable(): Promise<void> {
    await Transaction.run(this.#pool, (transaction) =>
      install(INBOX_TABLES, async (sql) => (await transaction.query(sql, undefined, INSTALL_MS)).rows),
    );
  }

  /**
   * Forgets the steps that changed last more than `keepMs` ago, and returns their number. A participant does that by itself after
   * 400 days. To keep the table smaller, call this once a day or so, with more than the longest saga plus the age of the oldest
   * backup that you would restore. Records of calls that did not end are kept for 400 days. It leaves processed markers alone.
   */
  async forget(keepMs: number): Promise<number> {
    const sql = `WITH deleted AS (DELETE FROM ticketrail_inbox
      WHERE ${ROWS.sagas} AND changed_at < now() - make_interval(secs => $1)
      AND (state IN ('failed', 'done', 'undone') OR changed_at < now() - interval '400 days') RETURNING key)
      SELECT count(*)::text AS steps FROM deleted WHERE split_part(key, '|', 4) !~ '^(saga|undo)'`;
    const values = [inRange("keepMs", keepMs, 0, Number.MAX_SAFE_INTEGER) / 1000];
    const { rows } = await Transaction.run(this.#pool, (transaction) => transaction.query(sql, values, Infinity));
    return Number((rows[0] as { steps: string }).steps);
  }

  /** @internal The level in its options. */
  get isolation(): Isolation | undefined {
    return this.#isolation;
  }

  /** @internal */
  get connections(): Connections | undefined {
    return Connections.of(this.#pool);
  }

  /** @internal */
  pruning(rows: Pruning["rows"]): Pruning {
    return { pool: this.#pool, rows, keepMs: rows === "markers" ? this.#keepMarkersMs : LONGEST_KEPT_MS };
  }

  /** @internal Runs a handler's transaction, and again after a serialization failure. `work` gets the time that is left. */
  async transactFor<T>(
    job: Job,
    timeoutMs: number,
    work: (transaction: Transaction<Db>, leftMs: number) => Promise<T>,
  ): Promise<T> {
    const { signal, body } = job.task;
    const [sent, ends] = [new Uint8Array(body), now() + timeoutMs];
    job.dropEarlierProgress();
    let [setup, leftMs] = [this.#expected, timeoutMs];
    for (let runs = 1; ; runs++) {
      try {
        const begin = { ...setup, session: this.#session, idleMs: timeoutMs, signal };
        return await this.#transact((transaction) => work(transaction, leftMs), begin);
      } catch (error) {
        if (runs === RUNS_MAX) throw error;
        if (error instanceof OtherSetup) {
          setup = this.#expected = error.wanted;
          continue;
        }
        if (!(error instanceof TaskError) || error.kind !== "retry" || error.code !== SERIALIZATION_FAILURE) throw error;
        await sleep(Math.random() * Math.min(RERUN_DELAY_MAX_MS, 5 << runs), signal);
        leftMs = ends - now();
        if (leftMs <= 0 || signal.aborted) throw error;
        // A handler that takes bytes may have changed them.
        body.set(sent);
      }
    }
  }

  /** @internal */
  change<T>(key: string, transition: Transition<T>): Promise<T> {
    return this.#transact((transaction) => transaction.change(key, transition));
  }

  /** As `Transaction.run`. An error of `work` stays as it is; one of the database becomes a `TaskError`. */
  async #transact<T>(work: (transaction: Transaction<Db>) => Promise<T>, begin?: Begin<Db>): Promise<T> {
    let failure: { error: unknown } | undefined;
    const watched = (transaction: Transaction<Db>) =>
      work(transaction).catch((error: unknown) => {
        failure = { error };
        throw error;
      });
    try {
      return await Transaction.run(this.#pool, watched, begin);
    } catch (error) {
      throw failure ? failure.error : asTaskError(error);
    }
  }
}
