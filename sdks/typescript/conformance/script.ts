// The handlers: they do what their message says.

import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { context, isSpanContextValid, trace } from "@opentelemetry/api";
import { TaskError, withCommit, type Call, type Task } from "@ticketrail/client";

import { block, commitOf, print, type Input, type Script } from "./protocol.js";

export function participate(input: Input, call: Call, effect?: () => Promise<unknown>): Promise<unknown> {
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
  return follow(input, call.task, began, effect);
}

export async function follow(input: Input, task: Task, more?: { undo: boolean }, effect?: () => Promise<unknown>) {
  const { key } = input;
  const scripts = (more?.undo ? input.undo_attempts : input.attempts) ?? [];
  const script = scripts[task.receiveCount - 1] ?? scripts.at(-1) ?? {};
  const span = trace.getSpanContext(context.active());
  const traceId = span && isSpanContextValid(span) ? span.traceId : "";
  print({ event: "began", key, receive_count: task.receiveCount, headers: task.headers, trace_id: traceId, ...more });
  if (effect) await effect();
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
    }
    await sleep(10);
  }
  print({ event: "ended", key, undo: more?.undo });
  return end(script);
}

function end({ then = "return", output, commit, code = "", text = "", delay_ms: delayMs }: Script): unknown {
  switch (then) {
    case "return":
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
      throw TaskError.unavailable(text);
  }
}
