// Hooks, and the telemetry that is built on them.

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { context, metrics, SpanKind, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { MeterProvider, MetricReader } from "@opentelemetry/sdk-metrics";
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import { TaskError, withCommit, type Handler, type Hook } from "@ticketrail/client";
import { TestServer } from "@ticketrail/client/testing";

import { during, QUIET } from "./support.js";

const server = await TestServer.start();
after(() => server.stop());
await server.apply("queues: { jobs: { outcome_retention: 1h, max_attempts: 1 } }");

const hooked = (...hooks: Hook[]) => server.client({ ...QUIET, hooks });

/** The result of one message. */
async function handled(hooks: Hook[], handler: Handler<unknown>) {
  const queue = hooked(...hooks).queue("jobs");
  const sent = await queue.send({});
  return during(
    (signal) => queue.work(handler, { signal }),
    () => queue.result(sent),
  );
}

test("the first hook is the outermost, and one that returns nothing keeps the output", async () => {
  const seen: string[] = [];
  const named = (name: string): Hook => {
    const around = async (_: unknown, next: () => Promise<void>) => {
      seen.push(`(${name}`);
      await next();
      seen.push(")");
    };
    return { send: around, handle: around };
  };
  assert.deepEqual(await handled([named("a"), {}, named("b")], () => 7), { state: "acked", output: 7 });
  assert.equal(seen.join(""), "(a(b))(a(b))");
});

test("a send hook can refuse a call, but cannot skip it, repeat it or hide its failure", async () => {
  const send = (hook: Hook["send"]) => hooked({ send: hook }).queue("sends").send(1);
  await assert.rejects(
    send(() => Promise.reject(new Error("not today"))),
    /not today/,
  );
  await assert.rejects(
    send(() => undefined),
    /calls next or throws/,
  );
  // The first call has taken effect, so the caller must not hear that it failed.
  const warnings: string[] = [];
  const twice = server.client({
    logger: { warn: (text) => warnings.push(text) },
    hooks: [{ send: (_, next) => next().then(next) }],
  });
  assert.equal((await twice.queue("sends").send(1)).duplicate, false);
  assert.match(warnings.join(), /after its send took effect: expected a hook that calls next once/);
  assert.equal((await hooked().queue("sends").counts()).ready, 1);
  const hiding: Hook["send"][] = [
    (_, next) => next().catch(() => undefined),
    (_, next) => void next(),
    (_, next) => next().catch(() => assert.fail("another")),
  ];
  for (const hook of hiding) await assert.rejects(hooked({ send: hook }).topic("none").publish(1), { reason: "TOPIC_NOT_FOUND" });
});

test("a handler hook settles a message as a handler does", async () => {
  const failing = () => Promise.reject(new Error("a bug"));
  assert.deepEqual(await handled([{ handle: () => "cached" }], failing), { state: "acked", output: "cached" });
  assert.deepEqual(await handled([{ handle: (_, next) => next().catch(() => undefined) }], failing), {
    state: "acked",
    output: undefined,
  });
  const caching: Hook = { handle: (_, next) => next().then(() => "OK") };
  assert.deepEqual(await handled([caching], () => undefined), { state: "acked", output: undefined });
  const handle: Hook["handle"] = (_, next) => next().catch(() => Promise.reject(TaskError.permanent("MAPPED", "no")));
  assert.deepEqual(await handled([{ handle }], failing), { state: "deadLettered", code: "MAPPED", text: "no" });
});

test("a hook that does not wait for its handler hides no failure", async () => {
  const forgetful: Hook["handle"][] = [(_, next) => void next(), (_, next) => Promise.resolve(void next())];
  for (const handle of forgetful) {
    const result = await handled([{ handle }], () => assert.fail("a bug"));
    assert.equal(result?.state, "deadLettered");
  }
});

test("a handler's commit that a hook refuses fails with COMMIT", async () => {
  const hook: Hook = { send: ({ via }, next) => (via === "ack" ? Promise.reject(new Error("not today")) : next()) };
  const result = await handled([hook], () => withCommit({ enqueue: [{ queue: "next", body: 1 }] }));
  assert.deepEqual(result, { state: "deadLettered", code: "COMMIT", text: "not today" });
});

class Reader extends MetricReader {
  protected onForceFlush = () => Promise.resolve();
  protected onShutdown = () => Promise.resolve();
}

test("OpenTelemetry gets messaging spans and metrics, even if it is set up late", async () => {
  await hooked().queue("early").send(1);
  const [exporter, reader] = [new InMemorySpanExporter(), new Reader()];
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }));
  metrics.setGlobalMeterProvider(new MeterProvider({ readers: [reader] }));

  await handled([], () => Promise.reject(TaskError.permanent("NO", "never")));
  await assert.rejects(hooked().topic("none").publish(1));
  await hooked()
    .outbox({ query: () => Promise.resolve([{ state: "open" }]) })
    .saga("order")
    .start("o-1", {});

  const spans = exporter.getFinishedSpans();
  assert.deepEqual(
    spans.map(({ name, kind, attributes }) => [name, kind, attributes["error.type"], attributes["ticketrail.outbox"]]),
    [
      ["send jobs", SpanKind.PRODUCER, undefined, undefined],
      ["process jobs", SpanKind.CONSUMER, "NO", undefined],
      ["publish none", SpanKind.PRODUCER, "TOPIC_NOT_FOUND", undefined],
      ["start order", SpanKind.PRODUCER, undefined, true],
    ],
  );
  assert.equal(spans[1]?.parentSpanContext?.spanId, spans[0]?.spanContext().spanId ?? "none");

  const collected = (await reader.collect()).resourceMetrics.scopeMetrics.flatMap((scope) => scope.metrics);
  const points = collected.map(({ descriptor, dataPoints }) => [
    `${descriptor.name} ${descriptor.unit}`,
    dataPoints.map(({ attributes, value }) =>
      [...Object.values(attributes), typeof value === "number" ? value : value.count].join(" "),
    ),
  ]);
  const sends = [
    "ticketrail send send jobs 1",
    "ticketrail send publish none TOPIC_NOT_FOUND 1",
    "ticketrail send start order 1",
  ];
  assert.deepEqual(Object.fromEntries(points), {
    "messaging.client.sent.messages {message}": sends,
    "messaging.client.operation.duration s": sends,
    "messaging.client.consumed.messages {message}": ["ticketrail process process jobs 1"],
    "messaging.process.duration s": ["ticketrail process process jobs NO 1"],
  });
});
