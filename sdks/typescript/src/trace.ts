// W3C Trace Context over message headers. Without an OpenTelemetry SDK in the program, the API's calls do nothing.

import { context, createTraceState, isSpanContextValid, ROOT_CONTEXT, trace, TraceFlags, type Context } from "@opentelemetry/api";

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
export function sender({ traceparent = "", tracestate }: Readonly<Record<string, string>>): Context {
  const [, version, traceId = "", spanId = "", flags = "", more] = PARENT.exec(traceparent) ?? [];
  const span = { traceId, spanId, traceFlags: parseInt(flags, 16) & TraceFlags.SAMPLED, isRemote: true };
  // Only later versions may have more parts.
  if (!isSpanContextValid(span) || (version === "00" && more)) return ROOT_CONTEXT;
  return trace.setSpanContext(ROOT_CONTEXT, { ...span, traceState: tracestate ? createTraceState(tracestate) : undefined });
}
