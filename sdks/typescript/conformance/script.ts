// The handlers: they do what their message says.

import { AsyncLocalStorage } from "node:async_hooks";
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { context, isSpanContextValid, trace } from "@opentelemetry/api";
import { progressOf, TaskError, withCommit, type Call, type Client, type Task } from "@ticketrail/client";

import { block, commitOf, print, type Input, type Script } from "./protocol.js";

export type Effect = (sql: string | undefined) => Promise<unknown>;

const stored = new AsyncLocalStorage<string>();

/** The handlers that go on although they were told to stop. */
const stubborn = new Set<Task>();

export async function stubbornHandlersEnded(): Promise<void> {
  while (stubborn.size > 0) await sleep(10);
}

export function participate(client: Client, input: Input, call: Call, effect?: Effect): Promise<unknown> {
  const began = {
    undo: call.undo,
    step: call.step,
    idempotency_key: call.idempotencyKey,
    forward_key: call.forwardKey,
    in_doubt: call.inDoubt,
    epoch: call.epoch,
    own_output: call.ownOutput() ?? null,
    earlier: call.output("first") ?? null,
  };
  return follow(client, input, call.task, began, effect);
}

export async function follow(client: Client, input: Input, task: Task, more?: { undo: boolean }, effect?: Effect) {
  const { key } = input;
  const scripts = (more?.undo ? input.undo_attempts : input.attempts) ?? [];
  const script = scripts[task.receiveCount - 1] ?? scripts.at(-1) ?? {};
  const span = trace.getSpanContext(context.active());
  const traceId = span && isSpanContextValid(span) ? span.traceId : "";
  print({
    event: "began",
    key,
    receive_count: task.receiveCount,
    headers: task.headers,
    trace_id: traceId,
    inherited: stored.getStore() ?? null,
    progress: progressOf(task).earlier() ?? null,
    ...more,
  });
  stored.enterWith(key);
  if (effect) await effect(script.sql);
  if (script.direct !== undefined) await client.queue(script.direct).send({ key });
  if (script.progress !== undefined) progressOf(task).report(script.progress);
  let wasTold = false;
  while (script.gate !== undefined && !existsSync(script.gate)) {
    if (script.waits === "blocking") {
      block(10);
      continue;
    }
    if (task.signal.aborted && !wasTold) {
      wasTold = true;
      print({ event: "told", key });
      if (script.waits !== "stubbornly") task.signal.throwIfAborted();
      stubborn.add(task);
    }
    await sleep(10);
  }
  stubborn.delete(task);
  print({ event: "ended", key, undo: more?.undo });
  return end(script);
}

function end({ then = "return", output, commit, code = "", text = "", delay_ms: delayMs }: Script): unknown {
  switch (then) {
    case "return":
    case "bare_commit":
      return commit ? withCommit(commitOf(commit), output) : output;
    case "throw":
    case "panic":
      throw new Error(text);
    case "retry":
      throw TaskError.retry(code, text, { delayMs });
    case "permanent":
      throw TaskError.permanent(code, text);
    case "no_effect":
      throw TaskError.noEffect(code, text);
    case "unavailable":
      throw TaskError.unavailable(text, { delayMs });
    case "future":
      return sleep(50).then(() => Promise.reject(TaskError.permanent(code, text)));
    case "lazy":
      return (function* () {
        yield text;
      })();
    case "unencodable": {
      const cycle: unknown[] = [];
      cycle.push(cycle);
      return cycle;
    }
    case "returned_error":
      return TaskError.permanent(code, text);
    case "wrapped":
      throw new Error("charging", { cause: TaskError.permanent(code, text) });
    case "grouped":
      throw new AggregateError([TaskError.permanent(code, text), new Error("no answer")]);
    case "caused":
      throw new TypeError(text, {
        cause: code === "outage" ? Object.assign(new Error("refused"), { code: "ECONNREFUSED" }) : new Error("a bug"),
      });
    case "exit":
      process.exit(3);
  }
}
