/** An isolation level of PostgreSQL. */
export type Isolation = "read committed" | "repeatable read" | "serializable";

/** @internal From the weakest to the strongest. */
export const ISOLATIONS: readonly Isolation[] = ["read committed", "repeatable read", "serializable"];

/** @internal The level that PostgreSQL uses for this name. It treats `read uncommitted` as `read committed`. */
export function isolationOf(name: string): Isolation {
  return ISOLATIONS.find((level) => level.replace(" ", "") === name.toLowerCase().replace(/\s/g, "")) ?? "read committed";
}

/** @internal No level is weaker than any. */
export function isStronger(level: Isolation | undefined, than: Isolation | undefined): boolean {
  const rank = (of: Isolation | undefined) => (of ? ISOLATIONS.indexOf(of) : -1);
  return rank(level) > rank(than);
}

/** @internal A nested transaction is a savepoint, which has the level of the inbox's transaction. */
export function requireAtMost(level: Isolation | undefined, isolation: Isolation): void {
  if (!isStronger(level, isolation)) return;
  throw new Error(
    `expected a plain BEGIN, or at most the isolation level ${isolation} that the inbox's transaction has, but got ${level}; ` +
      "ask for it in the inbox's option isolation, or in withOrm",
  );
}
