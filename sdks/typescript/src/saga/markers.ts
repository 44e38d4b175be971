// Processed markers: a plain handler and the record that its message is done, in one transaction.

import { ConfigError } from "../errors.js";
import type { MarkedHandler } from "../queue.js";
import { now } from "../time.js";
import { lateError, type Decoder, type Job, type Work } from "../worker/job.js";
import { TaskError } from "../worker/task.js";
import { decodeResult, encodeResult } from "./contract.js";
import { PostgresInbox } from "./postgres.js";
import * as record from "./record.js";

export function markedWork<T, Db>(
  inbox: PostgresInbox<Db>,
  handler: MarkedHandler<T, Db>,
  decode: Decoder<T>,
  timeoutMs: number,
): Work {
  if (!(inbox instanceof PostgresInbox)) {
    throw new ConfigError("expected a PostgresInbox for a handler in a transaction, but got something else");
  }
  const late = lateError(timeoutMs);
  return (job) =>
    inbox.transactFor(job, timeoutMs, async (transaction, leftMs) => {
      const { task } = job;
      const locked = [];
      let stored;
      for (const key of keysOf(job)) {
        const begun = await transaction.change(key, record.begin(task.receiveCount));
        if (begun.is === "undone") throw TaskError.retry("INBOX", `expected a marker at ${key}, but it is the record of an undo`);
        if (begun.is === "before") stored ??= begun.result;
        else locked.push(key);
      }
      const handle = () => transaction.guarded((db) => job.handle(decode, (body) => handler(body, task, db)));
      stored ??= encodeResult(await job.limited(now() + leftMs, late(job), handle), task.saga !== undefined);
      for (const key of locked) await transaction.change(key, record.succeed(stored));
      return decodeResult(stored);
    });
}

/**
 * No namespace is empty, so these are no step's keys. Another cluster gives out the same ids, but at other times. A row of the
 * outbox that is resent arrives as a new message, so it has a marker of its own.
 */
function keysOf({ host, task, firstEnqueuedAtMs, outboxRow }: Job): string[] {
  const names = [`${task.id}|${firstEnqueuedAtMs}`, ...(outboxRow === undefined ? [] : [outboxRow])];
  return names.map((name) => `|${host.namespace}|${task.queue}|${name}`);
}
