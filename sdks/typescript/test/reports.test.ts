import assert from "node:assert/strict";
import { test } from "node:test";

import { progressOf, type Task } from "@ticketrail/client";
import { runHandler } from "@ticketrail/client/testing";

import { stackTraceOf } from "../src/worker/stack.js";

test("a handler's progress is checked, and goes on from the earlier one", async () => {
  const count = (_: unknown, task: Task) => progressOf(task).report((progressOf(task).earlier<number>() ?? 0) + 1);
  assert.deepEqual(await runHandler(count, {}, { progress: 41 }), { verdict: "ack", progress: 42 });
  for (const progress of [undefined, new Uint8Array(), NaN, "x".repeat(1_023)]) {
    assert.equal((await runHandler((_, task) => progressOf(task).report(progress), {})).code, "PROGRESS");
  }
});

test("a long stack trace keeps the frames where the failure began", () => {
  const rootOfIt = () => new RangeError("障".repeat(5_000));
  let error: Error = rootOfIt();
  for (let n = 0; n < 10; n++) error = new Error("x".repeat(400), { cause: error });
  const trace = stackTraceOf(error);
  assert.ok(Buffer.byteLength(trace) <= 4_096);
  assert.match(trace, /\nCaused by: RangeError: 障+\n +at rootOfIt /);
  assert.equal(stackTraceOf("a text"), "a text");
});
