// The one statement of an outbox call.
//
// It must be one, and reach the driver before the call returns its promise. Between two, another promise could roll back, or begin
// or end a savepoint.

import { ConfigError, textOf } from "../errors.js";
import { chainOf } from "../worker/causes.js";
import { isTransaction, runnerOf, type Database } from "./adapters.js";

export interface Row {
  queue: string;
  aggregate: string;
  type: string;
  body: Uint8Array;
}

const INTO = "INSERT INTO ticketrail_outbox (queue, aggregate, type, body_bytes, created_at)";

// A transaction that has an id, or that began before this statement, is a transaction block. The times tell that only in the simple
// protocol: in the extended one, they differ outside a block too. Only there is a statement its own entry in pg_cursors.
const BLOCK = `SELECT CASE WHEN pg_current_xact_id_if_assigned() IS NOT NULL THEN 'open'
  WHEN EXISTS (SELECT FROM pg_cursors WHERE statement = current_query()) THEN 'unknown'
  WHEN statement_timestamp() <> transaction_timestamp() THEN 'open' ELSE 'none' END AS state`;

/** How Knex, Prisma, TypeORM, Kysely and the inbox refuse a transaction that has ended. */
const ENDED =
  /transaction (query already complete|(is )?already (closed|committed|rolled back)|not found|has ended)|already released/i;
const AWAIT_HINT = "is an await missing before the outbox call?";
const NO_SUCH_TABLE = "42P01";

/** The function that writes a row in this transaction, and none outside one. */
export function inserterOf(transaction: Database): (row: Row) => Promise<void> {
  const run = runnerOf(transaction);
  const refusesLateStatements = isTransaction(transaction);
  return async (row) => {
    const body = Buffer.from(row.body).toString("base64");
    const stateAfter = async (sql: string) => {
      const [block] = await run(sql, []).catch((error: unknown) => {
        throw explained(error, body);
      });
      return (block as { state?: unknown } | undefined)?.state;
    };
    const insert = guarded(row, body);
    const state = await stateAfter(insert);
    if (state !== "unknown" || !refusesLateStatements) return requireOpen(state);
    // Prisma's own engine uses the extended protocol. Only a transaction block keeps this id until the next statement.
    await stateAfter("SELECT pg_current_xact_id()::text");
    requireOpen((await stateAfter(insert)) === "open" ? "open" : "none");
  };
}

/** It has no parameters, so that drivers use the simple protocol. Its values are in base64, which has nothing to escape. */
function guarded({ queue, aggregate, type }: Row, body: string): string {
  const text = (value: string) => `convert_from(decode('${Buffer.from(value).toString("base64")}', 'base64'), 'UTF8')`;
  const values = `${text(queue)}, nullif(${text(aggregate)}, ''), ${text(type)}, decode('${body}', 'base64'), clock_timestamp()`;
  return `WITH block AS MATERIALIZED (${BLOCK}),
  written AS (${INTO} SELECT ${values} FROM block WHERE state = 'open') SELECT state FROM block`;
}

function requireOpen(state: unknown): void {
  if (state === "open") return;
  if (state === "none") {
    throw new ConfigError(
      `expected an open transaction for the outbox, but got a pool, or a transaction that has not begun or has ended; ${AWAIT_HINT}`,
    );
  }
  if (state !== "unknown") throw new ConfigError("expected a query that resolves to its rows as objects, but it does not");
  throw new ConfigError(
    "expected an open transaction for the outbox, but in the extended protocol only one that has written can be told from none; " +
      "write first, or have the driver send statements without parameters in the simple protocol",
  );
}

/** The driver's error without the body. If it has a usual cause, it becomes the cause of an error that names that. */
function explained(error: unknown, body: string): unknown {
  const chain = chainOf(error);
  for (const cause of chain) redact(cause, body);
  // Prisma has codes of its own, and PostgreSQL's in its text.
  const isMissing = (cause: unknown) =>
    (cause as { code?: unknown } | null)?.code === NO_SUCH_TABLE || textOf(cause).includes(`\`${NO_SUCH_TABLE}\``);
  if (chain.some(isMissing)) {
    const text = "expected the table ticketrail_outbox, but it does not exist; create it with installSchema, or in a migration";
    return new ConfigError(text, { cause: error });
  }
  if (!chain.some((cause) => ENDED.test(textOf(cause)))) return error;
  return new ConfigError(`expected an open transaction for the outbox, but it has ended; ${AWAIT_HINT}`, { cause: error });
}

/** ORMs put the statement and its parameters into their errors, and errors are logged. */
function redact(error: unknown, body: string): void {
  if (typeof error !== "object" || error === null) return;
  const without = (value: unknown): unknown => (typeof value === "string" ? value.replaceAll(body, "…") : value);
  for (const name of Object.getOwnPropertyNames(error)) {
    const value: unknown = Reflect.get(error, name);
    if (typeof value === "string") Reflect.set(error, name, without(value));
    else if (Array.isArray(value)) Reflect.set(error, name, value.map(without));
  }
}
