import { offAbort, onAbort } from "../abort.js";
import { textOf } from "../errors.js";
import { TIMER_MAX_MS, within } from "../time.js";
import { chainOf, codeOf } from "../worker/causes.js";
import { TaskError } from "../worker/task.js";
import { AFTER_HANDLER } from "./after-handler.js";
import { isolationOf, type Isolation } from "./isolation.js";
import { followsFailure, lend, wentOnError, type Loan } from "./nested.js";
import { plainSession, type Session, type Setup } from "./orm.js";
import type { PostgresConnection, PostgresPool } from "./postgres.js";
import type { State, StepRecord, Store, Transition } from "./record.js";
import { inTransaction } from "./scope.js";

/** How long the inbox may stand still between two statements of its own. */
export const IDLE_MS = 60_000;
/** The SQLSTATE after which a handler's transaction runs again. */
export const SERIALIZATION_FAILURE = "40001";
/** How long the database may take for a statement that waits for no lock. A firewall can forget a connection. */
const SILENCE_MS = 15_000;
/** A rollback waits behind any statement that the handler has left running. */
const ROLLBACK_MS = 1_000;
const NO_SUCH_TABLE = "42P01";
const NO_SUCH_CURSOR = "34000";
const READ_ONLY = "25006";
/**
 * The beginnings of the SQLSTATEs that no message is to blame for. All SDKs have this table. It lacks 53200 and 53400, since one
 * statement can use up the locks, the memory or the temporary files, and would do so at each attempt.
 */
const OUTAGES = ["080", READ_ONLY, "530", "531", "533", "57P", "58", "XX"];
// This makes a handler's own COMMIT fail and roll back: PostgreSQL runs the query of such a cursor when it commits, and this one
// fails. The cursor ends with its transaction, so closing it also shows that the transaction is still the same.
const OPEN_GUARD = `DECLARE ticketrail_guard NO SCROLL CURSOR WITH HOLD FOR
  SELECT current_setting('a handler must not commit the transaction of the Ticketrail inbox')`;
const CLOSE_GUARD = "CLOSE ticketrail_guard";
// A handler may set another path or role, which would send the inbox's record to another table, or forbid it.
const SAVE_SETTINGS = `SELECT set_config('ticketrail.search_path', current_setting('search_path'), true),
  set_config('ticketrail.role', current_setting('role'), true), set_config('ticketrail.of_session', 'on', true)`;
// Otherwise a statement runs on, with its locks, after its connection is closed. Unlike a cancel request, this needs no second
// connection. PostgreSQL has the setting from version 14, and refuses it on some systems.
const WATCH_CONNECTION = `SELECT set_config('client_connection_check_interval', '250', true)
  WHERE current_setting('client_connection_check_interval', true) = '0' AND version() LIKE '%linux%'`;
/** The database's encoding lacks a character. */
const LACKING = new Set(["22P05", "22021"]);

// Numbers and times come back as text, so that the type parsers of the user's pool do not matter, and no microsecond is lost.
const LOCK = `INSERT INTO ticketrail_inbox AS inbox (key, state) VALUES ($1, 'new')
  ON CONFLICT (key) DO UPDATE SET epoch = inbox.epoch
  RETURNING state, repeated, epoch::text, result, extract(epoch FROM undoing_since)::text AS since,
    extract(epoch FROM changed_at)::text AS changed, extract(epoch FROM clock_timestamp())::text AS now,
    current_setting('transaction_isolation') AS isolation`;
// An UPDATE would search for the key. Under SERIALIZABLE, its predicate locks make unrelated messages conflict.
const WRITE = `INSERT INTO ticketrail_inbox (key, state, repeated, epoch, result, undoing_since, changed_at)
  VALUES ($1, $2, $3, $4, $5, to_timestamp($6), to_timestamp($7))
  ON CONFLICT (key) DO UPDATE SET state = excluded.state, repeated = excluded.repeated, epoch = excluded.epoch,
    result = excluded.result, undoing_since = excluded.undoing_since, changed_at = excluded.changed_at`;

interface Row {
  state: string;
  repeated: boolean;
  epoch: string;
  result: Uint8Array | null;
  since: string | null;
  changed: string;
  now: string;
  isolation: string;
}

/** How a transaction begins. */
export interface Begin<Db> extends Setup {
  /** What a handler gets for it. */
  session: Session<Db>;
  /** PostgreSQL ends it if no statement comes for this long: a worker that stands still must not lock a record for ever. */
  idleMs: number;
  /** Ends it when its message is given up: a handler that ignores the signal must not keep the connection. */
  signal?: AbortSignal;
}

/** A transaction of the inbox. */
export class Transaction<Db> implements Store {
  readonly db: PostgresConnection;
  readonly #begin: Begin<Db>;
  /** The level that it has, known once it has locked a record. */
  #isolation: Isolation | undefined;
  #isReleased = false;
  #isLost = false;
  // PostgreSQL may end the connection between two statements. The next one then fails.
  readonly #onLost = () => (this.#isLost = true);

  private constructor(db: PostgresConnection, begin: Begin<Db>) {
    this.db = db;
    this.#begin = begin;
    db.on("error", this.#onLost);
  }

  /** Commits if `work` succeeds, and rolls back if not. Without `begin`, it is a transaction of the inbox's own. */
  static async run<Db, T>(
    pool: PostgresPool<unknown>,
    work: (transaction: Transaction<Db>) => Promise<T>,
    begin: Begin<Db> = { session: plainSession, isolation: "read committed", idleMs: IDLE_MS },
  ): Promise<T> {
    const { isolation, idleMs, signal } = begin;
    const connecting = pool.connect();
    const db = await within(connecting, SILENCE_MS, () => {
      connecting.then((late) => late.release()).catch(() => undefined);
      return new Error(`the pool gave no connection within ${SILENCE_MS} ms`);
    });
    const transaction = new Transaction<Db>(db, begin);
    const abandon = () => transaction.abandon();
    if (signal?.aborted) abandon();
    onAbort(signal, abandon);
    try {
      // A record that PostgreSQL forgets in a crash would have a step carried out twice, or not undone.
      await transaction.query(
        `BEGIN${isolation ? ` ISOLATION LEVEL ${isolation.toUpperCase()}` : ""}; ` +
          `SET LOCAL idle_in_transaction_session_timeout = ${Math.min(Math.ceil(idleMs), TIMER_MAX_MS)}; ${WATCH_CONNECTION}; ` +
          "SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'",
      );
      const done = await work(transaction);
      await transaction.query("COMMIT").catch((cause: unknown) => {
        throw deferredFailure(cause) ?? cause;
      });
      return done;
    } catch (error) {
      // The connection may lead to a former primary, which is read-only now.
      if (isOutage(error)) transaction.abandon();
      await transaction.query("ROLLBACK", undefined, ROLLBACK_MS).catch(() => transaction.abandon());
      throw error;
    } finally {
      offAbort(signal, abandon);
      transaction.#release(false);
    }
  }

  /** Runs a handler, and makes sure that it leaves the transaction open, with the inbox's path and role. */
  async guarded<T>(handle: (db: Db) => Promise<T>): Promise<T> {
    await this.query(`${OPEN_GUARD}; ${SAVE_SETTINGS}`).catch((error: unknown) => Promise.reject(asTaskError(error)));
    const [db, takeBack, loan] = lend(this.db, this.#isolation);
    const lent = { connection: db, loan, setup: this.#begin };
    let done;
    try {
      done = await inTransaction(() => this.#begin.session(lent, handle));
    } catch (error) {
      throw this.#failureOf(error, loan);
    } finally {
      takeBack();
    }
    await this.query(`${CLOSE_GUARD}; ${AFTER_HANDLER}`).catch((error: unknown) => {
      if (followsFailure(error)) throw conflictIn(loan.lastCause) ?? wentOnError(loan.lastCause);
      throw codeOf(error) === NO_SUCH_CURSOR ? asTaskError(error) : (deferredFailure(error) ?? asTaskError(error));
    });
    return done;
  }

  /** What a handler's error means. The errors on its connection count, whatever an ORM has made of them. */
  #failureOf(error: unknown, { lastError, lastCause, wasReadOnly }: Loan): unknown {
    const conflict = conflictIn(lastCause) ?? conflictIn(error);
    if (conflict) return conflict;
    if (error instanceof TaskError) return error;
    if (wasReadOnly && sqlStateOf(lastCause) === READ_ONLY)
      return TaskError.retry(READ_ONLY, textOf(lastCause), { cause: error });
    // The pool must not use this connection again.
    if (isOutage(lastError)) this.abandon();
    return this.#isLost || isOutage(error) || isOutage(lastError) ? asTaskError(error) : error;
  }

  /** Closes the connection, so that PostgreSQL rolls back and no later statement has an effect. */
  abandon(): void {
    this.#release(true);
  }

  query(sql: string, values?: unknown[], limitMs = SILENCE_MS): ReturnType<PostgresConnection["query"]> {
    if (this.#isReleased) return Promise.reject(new Error("the transaction was rolled back"));
    return within(this.db.query(sql, values), limitMs, () => {
      this.abandon();
      return new Error(`PostgreSQL was silent for ${limitMs} ms`);
    }).catch((cause: unknown) => {
      if (codeOf(cause) !== NO_SUCH_TABLE || !sql.includes("ticketrail_inbox")) throw cause;
      const advice = "create it with installSchema, or in a migration; a search_path must be set on the pool, not by the ORM";
      throw new Error(`${textOf(cause)}; ${advice}`, { cause });
    });
  }

  async change<T>(given: string, transition: Transition<T>): Promise<T> {
    try {
      const key = await this.#storable(given);
      const row = (await this.query(LOCK, [key], this.#begin.idleMs + SILENCE_MS)).rows[0] as Row;
      this.#isolation ??= isolationOf(row.isolation);
      const [{ state, epoch, changedAt }, told] = transition(recordOf(row), Number(row.now) * 1000);
      const result = "result" in state && state.result ? Buffer.from(state.result) : null;
      const since = state.name === "undoing" ? state.since / 1000 : null;
      await this.query(WRITE, [
        key,
        state.name,
        state.name === "begun" && state.repeated,
        epoch,
        result,
        since,
        changedAt / 1000,
      ]);
      return told;
    } catch (error) {
      throw asTaskError(error);
    }
  }

  /** The key as it is stored: with escapes, if the encoding of the database lacks one of its characters. */
  async #storable(key: string): Promise<string> {
    if (/^[ -~]*$/.test(key)) return key;
    await this.query("SAVEPOINT ticketrail_key");
    let stored = key;
    await this.query("SELECT $1::text", [key]).catch((error: unknown) => {
      if (!LACKING.has(codeOf(error))) throw error;
      stored = escapeKey(key);
    });
    await this.query("ROLLBACK TO ticketrail_key; RELEASE ticketrail_key");
    return stored;
  }

  #release(destroy: boolean): void {
    if (this.#isReleased) return;
    this.#isReleased = true;
    if (!destroy) this.db.off("error", this.#onLost);
    this.db.release(destroy);
  }
}

/** Escapes as Rust's `escape_default` does. No namespace has a backslash, so the first one sets it apart from all other keys. */
export function escapeKey(key: string): string {
  const short: Record<string, string> = { "\t": "t", "\r": "r", "\n": "n", "'": "'", '"': '"', "\\": "\\" };
  const escape = (character: string) => `\\${short[character] ?? `u{${character.codePointAt(0)?.toString(16) ?? ""}}`}`;
  return `\\${key.replace(/['"\\]|[^ -~]/gu, escape)}`;
}

/** PostgreSQL's code in an error of `pg`, or in one that an ORM has wrapped. */
function sqlStateOf(error: unknown): string | undefined {
  const reported = chainOf(error).find((cause) => typeof cause === "object" && cause !== null && "severity" in cause);
  return reported === undefined ? undefined : codeOf(reported);
}

function isOutage(error: unknown): boolean {
  const state = sqlStateOf(error) ?? "";
  return OUTAGES.some((outage) => state.startsWith(outage));
}

/** Deferred constraints and table locks are checked after the handler, but the failure is the handler's. */
function deferredFailure(cause: unknown): TaskError | undefined {
  const state = sqlStateOf(cause);
  return state === undefined || isOutage(cause) ? undefined : TaskError.retry(state, textOf(cause), { cause });
}

/** The serialization failure in an error's chain, as the failure after which the transaction runs again. */
function conflictIn(error: unknown): TaskError | undefined {
  const cause = chainOf(error).find((link) => (link as { code?: unknown } | null | undefined)?.code === SERIALIZATION_FAILURE);
  return cause === undefined ? undefined : TaskError.retry(SERIALIZATION_FAILURE, textOf(cause), { cause });
}

/** An error of the inbox counts no failure, unless the handler has caused it: nothing is wrong with the message. */
export function asTaskError(cause: unknown): TaskError {
  if (cause instanceof TaskError) return cause;
  if (codeOf(cause) === NO_SUCH_CURSOR) {
    return TaskError.retry("ROLLED_BACK", "expected a handler that leaves its transaction open, but it has ended it");
  }
  if (followsFailure(cause)) return wentOnError(undefined);
  return conflictIn(cause) ?? TaskError.unavailable(`expected the store of the inbox to answer, but ${textOf(cause)}`, { cause });
}

function recordOf(row: Row): StepRecord | undefined {
  if (row.state === "new") return undefined;
  return { state: stateOf(row), epoch: Number(row.epoch), changedAt: Number(row.changed) * 1000 };
}

function stateOf({ state: name, repeated, result, since }: Row): State {
  if (name === "begun") return { name, repeated };
  if (name === "done") return { name, result: result ?? new Uint8Array() };
  if (name === "undoing") return { name, since: Number(since) * 1000, result: result ?? undefined };
  if (name === "failed" || name === "undone") return { name };
  throw new Error(`it has a record with the unknown state ${name}`);
}
