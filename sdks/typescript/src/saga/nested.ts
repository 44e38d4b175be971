// The connection that a handler gets. An ORM's transaction on it becomes a savepoint in the inbox's.

import { types } from "node:util";

import { textOf } from "../errors.js";
import { codeOf } from "../worker/causes.js";
import { TaskError } from "../worker/task.js";
import { NOTE_INBOX } from "./connect-hooks.js";
import { isolationOf, requireAtMost, type Isolation } from "./isolation.js";
import type { PostgresConnection } from "./postgres.js";

const CONTROL = /^\s*(begin|start|commit|end|rollback|abort)\b(?:\s+(?:work|transaction))?\s*([^;]*?)\s*;?\s*$/i;
const SET_TRANSACTION = /^\s*set\s+transaction\s+([^;]*?)\s*;?\s*$/i;
const LEVEL = /isolation\s+level\s+(serializable|repeatable\s+read|read\s+(?:un)?committed)/i;
const READ_ONLY = /read\s+only/i;
/** The modes that a transaction has anyway. */
const USUAL_MODES = /read\s+write|not\s+deferrable|[\s,]/gi;
const RELEASE = "RELEASE ticketrail_nested";
const IN_FAILED_TRANSACTION = "25P02";

/** What has happened on a lent connection. */
export interface Loan {
  /** The level of the inbox's transaction. */
  readonly isolation: Isolation;
  /** How many transactions are open on it. */
  depth: number;
  /** Whether the ORM is still beginning the handler's transaction. Until then, it may ask for any isolation level. */
  isBeginning: boolean;
  /** Whether it has sent statements before its BEGIN. */
  hasRunHooks?: boolean;
  /** The level that it has asked for. */
  wanted?: Isolation | undefined;
  /** Whether a transaction on it was read-only. */
  wasReadOnly: boolean;
  /** Whether an outermost one was rolled back. */
  wasRolledBack: boolean;
  /** The error of the last statement that failed, as `pg` gave it, before an ORM has changed it. */
  lastError?: unknown;
  /** The last such error that is not just the consequence of an earlier one. */
  lastCause?: unknown;
}

/** Whether PostgreSQL has refused a statement because an earlier one had failed. */
export function followsFailure(error: unknown): boolean {
  return codeOf(error) === IN_FAILED_TRANSACTION;
}

/** The failure of a handler that has caught the error of a statement, and returned. */
export function wentOnError(cause: unknown): TaskError {
  const text =
    "an earlier statement of the handler failed, so its changes are rolled back; " +
    "throw that error, or put a statement that may fail into a savepoint (a nested transaction)";
  return TaskError.retry("ROLLED_BACK", cause === undefined ? text : `${text}: ${textOf(cause)}`, { cause });
}

/** The statements that give a savepoint the modes of a transaction. It throws for those that a savepoint cannot have. */
function setModes(modes: string, loan: Loan): string[] {
  const named = LEVEL.exec(modes)?.[1];
  const level = named === undefined ? undefined : isolationOf(named);
  if (modes.replace(LEVEL, "").replace(READ_ONLY, "").replace(USUAL_MODES, "") !== "") {
    throw new Error(`expected only an isolation level and READ ONLY in the transaction of the inbox, but got ${modes}`);
  }
  if (loan.isBeginning) loan.wanted = level ?? loan.wanted;
  else requireAtMost(level, loan.isolation);
  if (!READ_ONLY.test(modes)) return [];
  loan.wasReadOnly = true;
  // This ends with the savepoint.
  return ["SET TRANSACTION READ ONLY"];
}

/** The connection for one handler, the function that ends its use, and what happens on it. `isolation` is its transaction's. */
export function lend<Db extends PostgresConnection>(db: Db, isolation: Isolation = "read committed"): [Db, () => void, Loan] {
  const loan: Loan = { isolation, depth: 0, isBeginning: false, wasReadOnly: false, wasRolledBack: false };
  let isOver = false;
  const translate = (sql: string): string => {
    if (sql.length >= 200) return sql;
    const modes = SET_TRANSACTION.exec(sql)?.[1];
    if (modes !== undefined) {
      if (loan.depth === 0 && READ_ONLY.test(modes)) {
        throw new Error("expected a transaction in which the inbox can write its record, but got READ ONLY; use BEGIN READ ONLY");
      }
      return setModes(modes, loan)[0] ?? "SELECT";
    }
    const [, given = "", rest = ""] = CONTROL.exec(sql) ?? [];
    const verb = given.toLowerCase();
    if (verb === "begin" || verb === "start") {
      const statements = ["SAVEPOINT ticketrail_nested", ...setModes(rest, loan)];
      if (loan.isBeginning && loan.hasRunHooks) statements.unshift(NOTE_INBOX);
      loan.depth++;
      return statements.join("; ");
    }
    if (verb === "" || rest !== "") return sql;
    if (loan.depth === 0) throw new Error(`expected a handler that leaves the transaction of the inbox open, but it sent ${sql}`);
    loan.depth--;
    if (verb === "commit" || verb === "end") return RELEASE;
    loan.wasRolledBack ||= loan.depth === 0;
    return "ROLLBACK TO ticketrail_nested; RELEASE ticketrail_nested";
  };
  const send = (sql: unknown, statement: unknown, more: unknown[]): unknown => {
    const failed = (error: unknown) => {
      loan.lastError = error;
      if (!followsFailure(error)) loan.lastCause = error;
      // The savepoint is still there, for the ROLLBACK with which an ORM answers a failed COMMIT.
      if (sql === RELEASE) loan.depth++;
    };
    const callback = more.at(-1);
    const watched = (error: unknown, ...results: unknown[]) => {
      if (error) failed(error);
      (callback as (...given: unknown[]) => void)(error, ...results);
    };
    const rest = typeof callback === "function" ? [...more.slice(0, -1), watched] : more;
    const result = (db.query as (...parts: unknown[]) => unknown)(statement, ...rest);
    if (!types.isPromise(result)) return result;
    return result.catch((error: unknown) => {
      failed(error);
      throw error;
    });
  };
  const query = (first: unknown, ...more: unknown[]): unknown => {
    try {
      if (isOver) {
        throw new Error("expected a statement while the handler runs, but its transaction has ended; is an await missing?");
      }
      const text = typeof first === "string" ? first : (first as { text?: unknown }).text;
      const sql = typeof text === "string" ? translate(text) : text;
      loan.hasRunHooks ||= loan.isBeginning && loan.depth === 0;
      if (sql === text) return send(sql, first, more);
      return send(sql, typeof first === "string" ? sql : { ...(first as object), text: sql, name: undefined }, more);
    } catch (error) {
      const callback = more.at(-1);
      if (typeof callback !== "function") return Promise.reject(error as Error);
      queueMicrotask(() => (callback as (error: unknown) => void)(error));
      return undefined;
    }
  };
  const lent = new Proxy(db, {
    get(_, name): unknown {
      if (name === "query") return query;
      // Only the inbox gives the connection back.
      if (name === "release") return () => undefined;
      const value: unknown = Reflect.get(db, name);
      return typeof value === "function" && name !== "constructor" ? value.bind(db) : value;
    },
  });
  return [lent, () => (isOver = true), loan];
}
