// Sends one message, and handles it by blocking the event loop for longer than its lease. It closes nothing.

import { Client } from "@ticketrail/client";

const [addresses, name = ""] = process.argv.slice(2);
const queue = new Client({ env: {}, addresses }).queue(name);
const stop = new AbortController();

function handle(_: unknown, task: { receiveCount: number }): void {
  console.log(`delivery ${task.receiveCount}`);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4_500);
  stop.abort();
}

void queue.send("once", { dedupId: "once" }).then(() => queue.work(handle, { leaseMs: 3_000, signal: stop.signal }));
