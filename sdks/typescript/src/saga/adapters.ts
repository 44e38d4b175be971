// The settings of an ORM that never reach the inbox's connection as SQL.

import { TaskError } from "../worker/task.js";
import { isolationOf, requireAtMost, type Isolation } from "./isolation.js";
import type { PostgresConnection } from "./postgres.js";

type Method = (this: unknown, ...given: unknown[]) => unknown;

interface KnexTransaction {
  client: {
    config?: { connection?: { database?: unknown }; searchPath?: string | string[] };
    transaction(work: (tx: KnexTransaction) => unknown, ...rest: unknown[]): { isolationLevel?: unknown };
  };
}

/** Returns the transaction for the handler. `isolation` is the level of the inbox's. */
export async function adapt<Tx>(tx: Tx, connection: PostgresConnection, isolation: Isolation): Promise<Tx> {
  if (isKnex(tx)) {
    requireSameDatabase(tx, connection);
    await setSearchPath(tx, connection);
  }
  return checkingNested(tx, isolation);
}

function isKnex(tx: unknown): tx is KnexTransaction {
  return typeof tx === "function" && hasMethod((tx as { client?: unknown }).client, "transaction");
}

/** Knex takes any connection that it is handed, so its statements would go to the wrong database. */
function requireSameDatabase(tx: KnexTransaction, connection: PostgresConnection): void {
  const meant = tx.client.config?.connection?.database;
  const { database } = connection as { database?: unknown };
  if (typeof meant !== "string" || typeof database !== "string" || meant === "" || meant === database) return;
  throw TaskError.retry("ROLLED_BACK", `expected Knex on the inbox's database ${database}, but it is set up for ${meant}`);
}

/** Knex sets its path only on the connections that it opens itself. */
async function setSearchPath(tx: KnexTransaction, connection: PostgresConnection): Promise<void> {
  const schemas = [tx.client.config?.searchPath || []].flat().map((name) => `"${name.replaceAll('"', '""')}"`);
  if (schemas.length > 0) await connection.query(`SET LOCAL search_path TO ${schemas.join(", ")}`);
}

/** For a nested transaction, these ORMs send only SAVEPOINT, whatever level it asks for. Kysely refuses to nest. */
function checkingNested<Tx>(tx: Tx, isolation: Isolation): Tx {
  const check = (level: unknown) => requireAtMost(typeof level === "string" ? isolationOf(level) : undefined, isolation);
  // TypeORM takes the level first.
  const withLevel = (begin: Method): Method =>
    async function (...given) {
      check(given[0]);
      return await begin.apply(this, given);
    };
  // Drizzle and Prisma take a function, and then options.
  const withOptions = (begin: Method): Method =>
    async function (work, options) {
      check((options as { isolationLevel?: unknown } | null | undefined)?.isolationLevel);
      const checked = typeof work === "function" ? (inner: Tx) => (work as Method)(checkingNested(inner, isolation)) : work;
      return await begin.call(this, checked, options);
    };
  if (isKnex(tx)) {
    const begin = tx.client.transaction.bind(tx.client);
    tx.client.transaction = (work, ...rest) => {
      // The caller may still set the level on what this returns.
      const checked = (inner: KnexTransaction) => {
        check(nested.isolationLevel);
        return work(checkingNested(inner, isolation));
      };
      const nested = begin(checked, ...rest);
      return nested;
    };
  } else if (hasMethod(tx, "$transaction")) {
    // Prisma's transaction is a proxy, which would pass a changed method on to the application's client.
    return new Proxy(tx, { get: (_, name) => (name === "$transaction" ? withOptions(tx[name]) : Reflect.get(tx, name)) });
  } else if (hasMethod(tx, "setTransaction")) {
    wrap(tx, "transaction", withOptions);
  } else {
    const runner = (tx as { queryRunner?: unknown } | null | undefined)?.queryRunner ?? tx;
    if (!hasMethod(runner, "startTransaction") || !("manager" in runner)) return tx;
    wrap(runner, "startTransaction", withLevel);
    // If the runner refused, the manager would roll back the enclosing transaction.
    wrap(runner.manager, "transaction", withLevel);
  }
  return tx;
}

function hasMethod<Name extends string>(value: unknown, name: Name): value is Record<Name, Method> {
  return typeof (value as Record<string, unknown> | null | undefined)?.[name] === "function";
}

function wrap(owner: unknown, name: string, around: (method: Method) => Method): void {
  if (hasMethod(owner, name))
    Object.defineProperty(owner, name, { value: around(owner[name]!), configurable: true, writable: true });
}
