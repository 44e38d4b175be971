// Deletes old records and markers.

import { textOf } from "../errors.js";
import { sleep } from "../time.js";
import type { PostgresPool } from "./postgres.js";
import { IDLE_MS, Transaction } from "./transaction.js";

const EVERY_MS = 3_600_000;
/** The most rows that one transaction deletes. */
const BATCH = 10_000;

/** The two kinds of rows, as the index `ticketrail_inbox_age` names them. */
export const ROWS = { markers: "starts_with(key, '|')", sagas: "NOT starts_with(key, '|')" };

/** What a worker deletes. */
export interface Pruning {
  pool: PostgresPool<unknown>;
  rows: keyof typeof ROWS;
  keepMs: number;
}

/** The last batch of each pool. The workers of a pool take turns, so that pruning never has more than one of its connections. */
const lastBatches = new WeakMap<object, Promise<unknown>>();

/** Runs a worker, and deletes old rows meanwhile: now, and then every hour. */
export async function whilePruning(
  pruning: Pruning,
  warn: (text: string) => void,
  stop: AbortSignal | undefined,
  work: () => Promise<void>,
): Promise<void> {
  const ended = new AbortController();
  if (!stop?.aborted) void keepPruning(pruning, ended.signal, warn);
  await work().finally(() => ended.abort());
}

/** It never rejects. */
async function keepPruning(pruning: Pruning, ended: AbortSignal, warn: (text: string) => void): Promise<void> {
  while (!ended.aborted) {
    const batch = Promise.resolve(lastBatches.get(pruning.pool))
      .then(() => (ended.aborted ? 0 : prune(pruning)))
      .catch((error: unknown) => {
        if (!ended.aborted) warn(`old rows of the inbox are not deleted yet: ${textOf(error)}`);
      });
    lastBatches.set(pruning.pool, batch);
    if ((await batch) !== BATCH) await sleep(EVERY_MS, ended);
  }
}

async function prune({ pool, rows, keepMs }: Pruning): Promise<number | null> {
  const sql = `DELETE FROM ticketrail_inbox WHERE key = ANY (ARRAY(SELECT key FROM ticketrail_inbox
    WHERE ${ROWS[rows]} AND changed_at < now() - make_interval(secs => $1) LIMIT ${BATCH} FOR UPDATE SKIP LOCKED))`;
  return (await Transaction.run(pool, (transaction) => transaction.query(sql, [keepMs / 1000], 10 * IDLE_MS))).rowCount;
}
