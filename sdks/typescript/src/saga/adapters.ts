// The modes of a nested transaction, which never reach the inbox's connection as SQL.

import { isolationOf, requireAtMost, type Isolation } from "./isolation.js";
import { isKnex, type KnexTransaction } from "./knex.js";
import type { PostgresConnection } from "./postgres.js";

type Method = (this: unknown, ...given: unknown[]) => unknown;

/** This ends with the innermost savepoint. */
export async function setReadOnly(connection: PostgresConnection): Promise<void> {
  await connection.query("SET TRANSACTION READ ONLY");
}

/**
 * Returns the transaction for the handler. For a nested one, these ORMs send only SAVEPOINT, whatever it asks for. Kysely refuses
 * to nest. `isolation` is the level of the inbox's transaction.
 */
export function checkingNested<Tx>(tx: Tx, connection: PostgresConnection, isolation: Isolation): Tx {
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
      const { isolationLevel, accessMode } = (options ?? {}) as { isolationLevel?: unknown; accessMode?: unknown };
      check(isolationLevel);
      const around = async (inner: Tx) => {
        if (accessMode === "read only") await setReadOnly(connection);
        return await (work as Method)(checkingNested(inner, connection, isolation));
      };
      const checked = typeof work === "function" ? around : work;
      return await begin.call(this, checked, options);
    };
  if (isKnex(tx)) {
    const begin = tx.client.transaction.bind(tx.client);
    tx.client.transaction = (work, ...rest) => {
      // The caller may still set the level on what this returns.
      const checked = (inner: KnexTransaction) => {
        check(nested.isolationLevel);
        return work(checkingNested(inner, connection, isolation));
      };
      const nested = begin(checked, ...rest);
      // `checked` cannot wait for this: if it returned a promise, Knex would commit a transaction that the caller means to end.
      const savepoint = nested.savepoint.bind(nested);
      nested.savepoint = (on) => savepoint(on).then(() => (nested.readOnly ? setReadOnly(connection) : undefined));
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
