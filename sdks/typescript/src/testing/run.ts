import { decodeOutput, decoderOf, encode, encodeOutput, type Codec, type DecodeOptions } from "../body.js";
import { partsOf, type Commit } from "../commit.js";
import { warnOnConsole } from "../options.js";
import { callOf, keyOf } from "../saga/call.js";
import type { StepHandler } from "../saga/participant.js";
import { Job, plainWork } from "../worker/job.js";
import { PROGRESS, progressOf } from "../worker/progress.js";
import type { Handler, SagaKey, Task, TaskError } from "../worker/task.js";

/** What a worker would tell the server of a handler's run. */
export interface Handled {
  /** What would become of the message. */
  readonly verdict: "ack" | TaskError["kind"];
  /** After an ack: the output as a later step would decode it, or the bytes that the handler returned. */
  readonly output?: unknown;
  /** After an ack: the commit that the handler returned. */
  readonly commit?: Commit;
  /** After a failure: its code. */
  readonly code?: string;
  /** After a failure: its text. */
  readonly text?: string;
  /** After a failure: the delay that the handler asked for. */
  readonly delayMs?: number;
  /** The last progress that the handler reported. */
  readonly progress?: unknown;
}

/** The options of {@link runHandler}. */
export interface RunHandlerOptions<T> extends DecodeOptions<T> {
  /** The codec of your client, if it has one. */
  codec?: Codec | undefined;
  /** Fields of the task, instead of those of a first delivery. */
  task?: Partial<Omit<Task, "body">> | undefined;
  /** The progress of an earlier attempt. */
  progress?: unknown;
}

/** The options of {@link runStep}. */
export interface RunStepOptions<T> extends RunHandlerOptions<T> {
  /** Default: the saga `test-1` of the definition `test`. */
  saga?: Partial<SagaKey> | undefined;
  /** The name of the step. Default: `step`. */
  step?: string | undefined;
  /** Whether this is an undo. */
  undo?: boolean | undefined;
  /** Whether the undo is in doubt. */
  inDoubt?: boolean | undefined;
  /** Default 1. */
  epoch?: number | undefined;
  /** The outputs of earlier steps, by step. */
  outputs?: Readonly<Record<string, unknown>> | undefined;
  /** In an undo: the output of the step. */
  ownOutput?: unknown;
}

/** Runs a worker's handler without a server. The body is encoded and decoded as on its way through a queue. */
export async function runHandler<T>(handler: Handler<T>, body: unknown, options: RunHandlerOptions<T> = {}): Promise<Handled> {
  const { codec } = options;
  const task = {
    ...{ id: "test", queue: "test", type: "", tags: {}, headers: {}, group: "", priority: 4, receiveCount: 1, failures: 0 },
    ...{ event: undefined, saga: undefined, ...options.task, ...encode(body, options.task?.contentType, codec) },
  };
  const ignore = () => undefined;
  const host = {
    namespace: "default",
    codec,
    hooks: [],
    warn: ignore,
    warnOnce: warnOnConsole,
    limit: ignore,
    postLimits: ignore,
    report: ignore,
  };
  const times = { enqueuedAtMs: Date.now(), firstEnqueuedAtMs: Date.now() };
  const job = new Job(
    { serial: 1, hasDependency: false, isCounted: false, ...times, progress: encodeOutput(options.progress, codec), task },
    host,
  );
  let returned: unknown;
  let reported = {};
  const report = (progress: unknown) => {
    progressOf(job.task).report(progress);
    reported = { progress };
  };
  const watching = { [PROGRESS]: { ...progressOf(job.task), report } };
  const watched: Handler<T> = async (decoded, given) =>
    (returned = await handler(decoded, { ...given, ...watching, ...options.task }));
  const verdict = await job.run(plainWork(watched, decoderOf(options.decode, codec)));
  if (verdict.kind === "release") throw new Error("expected a verdict of the handler, but it was interrupted");
  if (verdict.kind !== "ack") {
    const { kind, code, text, delayMs } = verdict;
    return { verdict: kind, code, text, ...(delayMs !== undefined && { delayMs }), ...reported };
  }
  const { output, commit } = partsOf(returned);
  const format = ArrayBuffer.isView(output) || output instanceof ArrayBuffer ? "bytes" : undefined;
  return {
    verdict: "ack",
    ...(verdict.output?.length && { output: decodeOutput(verdict.output, format, codec) }),
    ...(commit && { commit }),
    ...reported,
  };
}

/** Runs a participant's handler without a server and without an inbox. */
export function runStep<T>(handler: StepHandler<T>, input: unknown, options: RunStepOptions<T> = {}): Promise<Handled> {
  const { step = "step", undo = false, epoch = 1, inDoubt, codec } = options;
  const outputs = new Map(Object.entries(options.outputs ?? {}).map(([name, output]) => [name, encodeOutput(output, codec)]));
  const place = { namespace: "default", definition: "test", id: "test-1", ...options.saga, step, undo, outputs };
  const saga = { ...place, idempotencyKey: keyOf(place, undo ? "undo" : "do") };
  const attempt = { epoch, inDoubt, ownOutput: encodeOutput(options.ownOutput, codec) };
  const task = { remainingMs: () => 60_000, ...options.task, saga };
  return runHandler((decoded: T, given) => handler(decoded, callOf(given, saga, attempt, codec)), input, { ...options, task });
}
