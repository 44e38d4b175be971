// W3C Trace Context over message headers. Without an OpenTelemetry SDK in the program, the API's calls do nothing.

import {
  context,
  createTraceState,
  isSpanContextValid,
  ROOT_CONTEXT,
  SpanKind,
  SpanStatusCode,
  trace,
  TraceFlags,
  type Context,
} from "@opentelemetry/api";

import type { Task } from "./worker/task.js";
import { codeOf } from "./worker/causes.js";

const PARENT = /^(?!ff)([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/;

/** A copy of the headers, with the current span unless they name one already. */
export function withSpan(given: Readonly<Record<string, string>> = {}): Record<string, string> {
  const headers = { ...given };
  const span = trace.getSpanContext(context.active());
  if (!span || !isSpanContextValid(span) || "traceparent" in headers) return headers;
  headers.traceparent = `00-${span.traceId}-${span.spanId}-0${span.traceFlags & TraceFlags.SAMPLED}`;
  const state = span.traceState?.serialize();
  if (state) headers.tracestate = state;
  return headers;
}

/** The span in which a message was sent. */
function sender({ traceparent = "", tracestate }: Readonly<Record<string, string>>): Context {
  const [, version, traceId = "", spanId = "", flags = "", more] = PARENT.exec(traceparent) ?? [];
  const span = { traceId, spanId, traceFlags: parseInt(flags, 16) & TraceFlags.SAMPLED, isRemote: true };
  // Only later versions may have more parts.
  if (!isSpanContextValid(span) || (version === "00" && more)) return ROOT_CONTEXT;
  return trace.setSpanContext(ROOT_CONTEXT, { ...span, traceState: tracestate ? createTraceState(tracestate) : undefined });
}

/** Runs a handler in a span that continues the trace of its message. */
export async function inSpan<T>(task: Task, handle: () => Promise<T>): Promise<T> {
  const attributes = {
    "messaging.system": "ticketrail",
    "messaging.operation.type": "process",
    "messaging.operation.name": "process",
    "messaging.destination.name": task.queue,
    "messaging.message.id": task.id,
    ...(task.saga && {
      "ticketrail.saga.definition": task.saga.definition,
      "ticketrail.saga.id": task.saga.id,
      "ticketrail.saga.step": task.saga.step,
    }),
  };
  const parent = sender(task.headers);
  const tracer = trace.getTracer("@ticketrail/client");
  const span = tracer.startSpan(`process ${task.queue}`, { kind: SpanKind.CONSUMER, attributes }, parent);
  try {
    return await context.with(trace.setSpan(parent, span), handle);
  } catch (error) {
    span.setAttribute("error.type", codeOf(error)).setStatus({ code: SpanStatusCode.ERROR, message: codeOf(error) });
    throw error;
  } finally {
    span.end();
  }
}
