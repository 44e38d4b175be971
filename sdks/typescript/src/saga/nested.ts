// The connection that a handler gets. An ORM's transaction on it becomes a savepoint in the inbox's.

import { types } from "node:util";

import { textOf } from "../errors.js";
import { codeOf } from "../worker/causes.js";
import { TaskError } from "../worker/task.js";
import type { PostgresConnection } from "./postgres.js";

const CONTROL = /^\s*(begin|start|commit|end|rollback|abort)\b(?:\s+(?:work|transaction))?\s*([^;]*?)\s*;?\s*$/i;
/** The modes that the inbox's transaction has anyway. */
const SAME_MODES = /^(?:(?:isolation\s+level\s+read\s+committed|read\s+write)[\s,]*)*$/i;
const RELEASE = "RELEASE ticketrail_nested";
const IN_FAILED_TRANSACTION = "25P02";

/** What has happened on a lent connection. */
export interface Loan {
  /** How many transactions are open on it. */
  depth: number;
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

/** The connection for one handler, the function that ends its use, and what happens on it. */
export function lend<Db extends PostgresConnection>(db: Db): [Db, () => void, Readonly<Loan>] {
  const loan: Loan = { depth: 0, wasRolledBack: false };
  let isOver = false;
  const translate = (sql: string): string => {
    const [, given = "", rest = ""] = (sql.length < 200 && CONTROL.exec(sql)) || [];
    const verb = given.toLowerCase();
    if (verb === "begin" || verb === "start") {
      if (!SAME_MODES.test(rest)) throw new Error(`expected a plain BEGIN in the transaction of the inbox, but got ${sql}`);
      loan.depth++;
      return "SAVEPOINT ticketrail_nested";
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
