// The hook that makes OpenTelemetry's messaging spans and metrics. Without an OpenTelemetry SDK in the program, it makes none.

import { context, metrics, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import type { Attributes, Context, Counter, Histogram, MeterProvider, Span } from "@opentelemetry/api";

import { ClientError } from "./errors.js";
import type { Hook } from "./hook.js";
import { now } from "./time.js";
import { sender } from "./trace.js";
import { codeOf, verdictIn } from "./worker/causes.js";

const SCOPE = "@ticketrail/client";
/** The buckets that the semantic conventions advise, in seconds. */
const BUCKETS = [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10];

interface Instruments {
  provider: MeterProvider;
  sent: Counter;
  sending: Histogram;
  consumed: Counter;
  processing: Histogram;
}

let made: Instruments | undefined;

/** Unlike a tracer, an instrument does nothing for ever if it was made before the program registered its provider. */
function instruments(): Instruments {
  const provider = metrics.getMeterProvider();
  if (made?.provider === provider) return made;
  const meter = provider.getMeter(SCOPE);
  const counter = (name: string) => meter.createCounter(name, { unit: "{message}" });
  const histogram = (name: string) => meter.createHistogram(name, { unit: "s", advice: { explicitBucketBoundaries: BUCKETS } });
  return (made = {
    provider,
    sent: counter("messaging.client.sent.messages"),
    sending: histogram("messaging.client.operation.duration"),
    consumed: counter("messaging.client.consumed.messages"),
    processing: histogram("messaging.process.duration"),
  });
}

export const telemetry: Hook = {
  send({ operation, destination, count, via }, next) {
    // Nothing is sent yet, or nothing at all.
    if (via === "ack" || count === 0) return next();
    const shared = attributesOf("send", operation, destination);
    const attributes = { ...shared };
    if (count > 1) attributes["messaging.batch.message_count"] = count;
    if (via === "outbox") attributes["ticketrail.outbox"] = true;
    const name = `${operation} ${destination}`.trimEnd();
    const span = trace.getTracer(SCOPE).startSpan(name, { kind: SpanKind.PRODUCER, attributes });
    return within(span, context.active(), next, callErrorType, (seconds, failure) => {
      const { sent, sending } = instruments();
      sent.add(count, { ...shared, ...failure });
      sending.record(seconds, { ...shared, ...failure });
    });
  },

  handle({ id, queue, saga, headers }, next) {
    const shared = attributesOf("process", "process", queue);
    const attributes = attributesOf("process", "process", queue);
    attributes["messaging.message.id"] = id;
    if (saga) {
      attributes["ticketrail.saga.definition"] = saga.definition;
      attributes["ticketrail.saga.id"] = saga.id;
      attributes["ticketrail.saga.step"] = saga.step;
    }
    const parent = sender(headers);
    const span = trace.getTracer(SCOPE).startSpan(`process ${queue}`, { kind: SpanKind.CONSUMER, attributes }, parent);
    const { consumed, processing } = instruments();
    consumed.add(1, shared);
    return within(span, parent, next, handlerErrorType, (seconds, failure) =>
      processing.record(seconds, { ...shared, ...failure }),
    );
  },
};

/** What spans and metrics share. */
function attributesOf(type: string, name: string, destination: string): Attributes {
  return {
    "messaging.system": "ticketrail",
    "messaging.operation.type": type,
    "messaging.operation.name": name,
    ...(destination !== "" && { "messaging.destination.name": destination }),
  };
}

/** Runs `next` in the span, ends that, and has the duration recorded. */
async function within(
  span: Span,
  parent: Context,
  next: () => Promise<void>,
  errorType: (error: unknown) => string,
  record: (seconds: number, failure: Attributes | undefined) => void,
): Promise<void> {
  const began = now();
  let failure;
  try {
    await context.with(trace.setSpan(parent, span), next);
  } catch (error) {
    failure = { "error.type": errorType(error) };
    span.setAttributes(failure).setStatus({ code: SpanStatusCode.ERROR, message: failure["error.type"] });
    throw error;
  } finally {
    span.end();
    record((now() - began) / 1000, failure);
  }
}

function callErrorType(error: unknown): string {
  if (!(error instanceof ClientError)) return codeOf(error);
  return { refused: error.reason || "_OTHER", unavailable: "UNAVAILABLE", unknown: "UNKNOWN_OUTCOME" }[error.kind];
}

function handlerErrorType(error: unknown): string {
  return codeOf(verdictIn(error) ?? error);
}
