// Values that stand for work which may not have been done yet.

/** A promise, or a query of Drizzle, Knex or Prisma. */
export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as Partial<PromiseLike<unknown>> | null | undefined)?.then === "function";
}

/** An instance of a class with `execute`, as the query builders of Kysely and TypeORM are. */
export function isQueryBuilder(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  const isPlain = Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value) === null;
  return !isPlain && typeof (value as { execute?: unknown }).execute === "function";
}

/** Throws if a part of a body is unfinished work. An object with `execute` and with fields may be a command, so it passes. */
export function refuseLazy(value: unknown): void {
  if (isThenable(value)) throw new TypeError("it has a promise, or a query that has not run; await it first");
  if (isQueryBuilder(value) && Object.keys(value as object).length === 0) {
    throw new TypeError("it has a query that has not run; await its execute() first");
  }
}
