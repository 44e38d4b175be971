// Runs a handler in the transaction of the application's own ORM, on the inbox's connection.
//
// The inbox does not join a transaction of the ORM instead, because it must be able to close the connection: after a rollback,
// some ORMs let a late handler go on writing, outside any transaction.

import { AsyncLocalStorage } from "node:async_hooks";

import { TaskError } from "../worker/task.js";
import { checkingNested, setReadOnly } from "./adapters.js";
import { ConnectHooks } from "./connect-hooks.js";
import { isStronger, type Isolation } from "./isolation.js";
import { knexIn, knexMarkOn, KnexSettings } from "./knex.js";
import { followsFailure, wentOnError, type Loan } from "./nested.js";
import type { OrmTransaction, PostgresConnection, PostgresPool } from "./postgres.js";

/** The inbox's path comes after the ORM's, so that a handler still finds the outbox. */
const APPLY_SETTINGS = `SELECT set_config(key, CASE key WHEN 'search_path'
  THEN concat_ws(', ', nullif(value, ''), nullif(current_setting(key), '')) ELSE value END, true) FROM json_each_text($1::json)`;

/** What must be known before a handler's transaction begins. An ORM shows it only once it has begun. */
export interface Setup {
  /** None: the database's default. */
  isolation?: Isolation | undefined;
  /** Those of the ORM's own connections, as a JSON object. */
  settings?: string | undefined;
}

/** An ORM wants another setup than the inbox has begun with. The handler has not run, so the inbox begins again. */
export class OtherSetup extends Error {
  constructor(readonly wanted: Setup) {
    super(`expected an ORM that keeps to one isolation level and its settings, but it now asks for ${JSON.stringify(wanted)}`);
  }
}

/** The inbox's transaction, as a handler borrows it. */
interface Lent {
  connection: PostgresConnection;
  loan: Loan;
  setup: Setup;
}

/** Calls a handler with what it gets for the lent connection. */
export type Session<Db> = <T>(lent: Lent, handle: (db: Db) => Promise<T>) => Promise<T>;

type Connected = (error: undefined, connection: PostgresConnection, release: () => void) => void;

/** The connection that a pool gives out in this async context, until the ORM has begun. */
const offers = new AsyncLocalStorage<{ pool: object; connection: PostgresConnection | undefined }>();
const wrapped = new WeakSet<object>();

export function plainSession<Db, T>({ connection }: Lent, handle: (db: Db) => Promise<T>): Promise<T> {
  return handle(connection as Db);
}

/** `least` is the level in the inbox's options. */
export function ormSession<Tx>(
  pool: PostgresPool<unknown>,
  transaction: OrmTransaction<Tx, unknown>,
  least: Isolation | undefined,
): Session<Tx> {
  wrapConnect(pool);
  const [knex, hooks] = [new KnexSettings(pool), new ConnectHooks(pool)];
  return async <T>({ connection, loan, setup }: Lent, handle: (tx: Tx) => Promise<T>): Promise<T> => {
    // These come first, so that what `transaction` sets itself stays.
    if (setup.settings !== undefined) await connection.query(APPLY_SETTINGS, [setup.settings]);
    const offer = { pool, connection: connection as PostgresConnection | undefined };
    let ended: { result: T } | { error: unknown } | undefined;
    const earlierMark = knexMarkOn(connection);
    loan.isBeginning = true;
    const run = async (tx: Tx) => {
      offer.connection = undefined;
      loan.isBeginning = false;
      try {
        if (loan.depth !== 1) {
          const text =
            "expected an ORM that begins its transaction on the inbox's connection, but it did not; give both one pool";
          throw TaskError.retry("ROLLED_BACK", text);
        }
        const knexTx = knexMarkOn(connection) === earlierMark ? undefined : await knexIn(tx, connection);
        const own = await (loan.hasRunHooks && !knexTx ? hooks.settings(connection) : knex.of(knexTx, connection));
        const asked = loan.wanted ?? least ?? own.isolation;
        const wanted = { isolation: isStronger(asked, least) ? asked : least, settings: own.settings };
        if (wanted.isolation !== setup.isolation || wanted.settings !== setup.settings) throw new OtherSetup(wanted);
        if (own.isReadOnly) await setReadOnly(connection);
        if (knexTx && knexTx !== tx) checkingNested(knexTx, connection, loan.isolation);
        ended = { result: await handle(checkingNested(tx, connection, loan.isolation)) };
      } catch (error) {
        ended = { error };
        throw error;
      }
    };
    try {
      await offers.run(offer, async () => transaction(run, connection));
    } catch (error) {
      // The handler's verdict counts, whatever the ORM has made of it.
      if (ended && "error" in ended) throw ended.error;
      throw ended && followsFailure(loan.lastError) ? wentOnError(loan.lastCause) : error;
    } finally {
      offer.connection = undefined;
    }
    if (ended && "error" in ended) throw ended.error;
    if (ended && loan.depth === 0 && !loan.wasRolledBack) return ended.result;
    throw TaskError.retry("ROLLED_BACK", "expected the ORM to run the handler and commit its transaction, but it did not");
  };
}

/** Outside an offer, the pool works as before. */
function wrapConnect(pool: PostgresPool<unknown>): void {
  if (wrapped.has(pool)) return;
  wrapped.add(pool);
  const connect = pool.connect.bind(pool) as (callback?: Connected) => unknown;
  const value = (callback?: Connected): unknown => {
    const offer = offers.getStore();
    const connection = offer?.pool === pool ? offer.connection : undefined;
    if (!connection) return connect(callback);
    return callback ? queueMicrotask(() => callback(undefined, connection, () => undefined)) : Promise.resolve(connection);
  };
  Object.defineProperty(pool, "connect", { value, configurable: true, writable: true });
}
