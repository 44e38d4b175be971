// One statement in the transactions of drivers and ORMs. Each is known by its shape, so none is a dependency.

import { ConfigError } from "../errors.js";

/** What the outbox needs of a transaction. A client of `pg` and TypeORM's `EntityManager` have it; wrap other drivers in it. */
export interface Queryable {
  /**
   * Runs one statement with the parameters `$1`, `$2` and so on. Resolves to its rows, or to an object with `rows`. It should send
   * one without parameters in the simple protocol, as `pg` does.
   */
  query(text: string, values: unknown[]): PromiseLike<unknown>;
}

/** What the outbox uses of Drizzle. */
interface Drizzle {
  readonly _: {
    readonly session: {
      prepareQuery(
        query: { sql: string; params: unknown[] },
        fields: undefined,
        name: undefined,
        isResponseInArrayMode: boolean,
      ): { execute(): PromiseLike<unknown> };
    };
  };
}

/** What it uses of Kysely. */
interface Kysely {
  executeQuery(query: never): PromiseLike<unknown>;
}

/** What it uses of Knex. */
interface Knex {
  raw(sql: string, bindings: never): PromiseLike<unknown>;
}

/** What it uses of Prisma. */
interface Prisma {
  $queryRawUnsafe(query: string, ...values: unknown[]): PromiseLike<unknown>;
}

/** A PostgreSQL database or transaction of `pg`, TypeORM, Drizzle, Kysely, Knex or Prisma. */
export type Database = Queryable | Drizzle | Kysely | Knex | Prisma;

/** What marks Prisma's client for a transaction, in its newer and its older versions. */
const PRISMA_MARKS = ["scope_context", "id"].map((name) => Symbol.for(`prisma.client.transaction.${name}`));

/**
 * @internal Whether this is a transaction that refuses statements from the moment when it begins to end. Those of the other drivers
 * and ORMs pass them on to their connection.
 */
export function isTransaction(database: Database): boolean {
  const db = database as Partial<Knex & Prisma> & { isTransaction?: unknown } & Record<symbol, unknown>;
  if (typeof db.$queryRawUnsafe === "function") return PRISMA_MARKS.some((mark) => db[mark] !== undefined);
  return typeof database === "function" && typeof db.raw === "function" && db.isTransaction === true;
}

/** @internal The function that hands a statement to the driver at once, and returns its rows. */
export function runnerOf(database: Database): (text: string, values: unknown[]) => Promise<unknown[]> {
  const queryable = queryableOf(database);
  return async (text, values) => {
    // A query of Knex or Prisma begins with its `then`, which `await` would call later.
    const result = await new Promise((resolve, reject) => void queryable.query(text, values).then(resolve, reject));
    const rows = Array.isArray(result) ? result : (result as { rows?: unknown } | undefined)?.rows;
    if (Array.isArray(rows)) return rows as unknown[];
    throw new ConfigError("expected a query that resolves to its rows, or to an object with rows, but it does not");
  };
}

function queryableOf(database: Database): Queryable {
  const db = (database ?? {}) as Queryable & Drizzle & Kysely & Knex & Prisma;
  if (typeof db.$queryRawUnsafe === "function") return { query: (text, values) => db.$queryRawUnsafe(text, ...values) };
  if (typeof db.query === "function") return db;
  if (typeof db._?.session?.prepareQuery === "function") {
    return { query: (sql, params) => db._.session.prepareQuery({ sql, params }, undefined, undefined, false).execute() };
  }
  if (typeof db.executeQuery === "function") {
    // This is what `CompiledQuery.raw` makes.
    const node = (sql: string) => ({ kind: "RawNode", sqlFragments: [sql], parameters: [] });
    const queryId = { queryId: "ticketrail" };
    return { query: (sql, parameters) => db.executeQuery({ sql, parameters, query: node(sql), queryId } as never) };
  }
  if (typeof db.raw === "function") return { query: (text, values) => db.raw(text, values as never) };
  throw new ConfigError(
    "expected a transaction of pg, TypeORM, Drizzle, Kysely, Knex or Prisma, or an object with query(text, values)",
  );
}
