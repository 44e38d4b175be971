// Processed markers: a plain handler and the record that its message is done, in one transaction.

import { ConfigError, textOf } from "../errors.js";
import type { MarkedHandler } from "../queue.js";
import { now, sleep } from "../time.js";
import { lateError, type Decoder, type Job, type Work } from "../worker/job.js";
import { TaskError } from "../worker/task.js";
import { decodeResult, encodeResult } from "./contract.js";
import { PostgresInbox } from "./postgres.js";
import * as record from "./record.js";

const PRUNE_EVERY_MS = 3_600_000;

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
    inbox.transactFor(job, timeoutMs, async (transaction) => {
      const { task } = job;
      const key = keyOf(job);
      const begun = await transaction.change(key, record.begin(task.receiveCount));
      if (begun.is === "before") return decodeResult(begun.result);
      if (begun.is === "undone") throw TaskError.retry("INBOX", `expected a marker at ${key}, but it is the record of an undo`);
      const handle = () => transaction.guarded((db) => job.handle(decode, (body) => handler(body, task, db)));
      const result = await job.limited(now() + timeoutMs, late(job), handle);
      await transaction.change(key, record.succeed(encodeResult(result, task.saga !== undefined)));
      return result;
    });
}

/** No namespace is empty, so this is no step's key. Another cluster gives out the same ids, but at other times. */
function keyOf({ host, task, firstEnqueuedAtMs }: Job): string {
  return `|${host.namespace}|${task.queue}|${task.id}|${firstEnqueuedAtMs}`;
}

/** Deletes old markers now, and then every hour. It never rejects. */
export async function keepPruning<Db>(inbox: PostgresInbox<Db>, ended: AbortSignal, warn: (text: string) => void): Promise<void> {
  while (!ended.aborted) {
    try {
      if (await inbox.pruneMarkers()) continue;
    } catch (error) {
      if (!ended.aborted) warn(`old processed markers are not deleted yet: ${textOf(error)}`);
    }
    await sleep(PRUNE_EVERY_MS, ended);
  }
}
