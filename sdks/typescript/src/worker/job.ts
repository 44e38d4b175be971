// One delivery, from its body to its verdict.

import { inspect, types } from "node:util";

import { toBinary } from "@bufbuild/protobuf";

import { encodeOutput, type Codec } from "../body.js";
import { checkCommit, isBareCommit, isWithOutput, partsOf, type Commit } from "../commit.js";
import { textOf } from "../errors.js";
import { aroundHandler, aroundSend, type Hook } from "../hook.js";
import { LossyValueError, rememberingIntegers } from "../json.js";
import { isQueryBuilder } from "../lazy.js";
import { addCommitHeaders, commitRequest, countOf } from "../requests.js";
import { now, timers } from "../time.js";
import { SchemaFailure } from "../validate.js";
import { CommitRequestSchema } from "../wire.js";
import { textWithCauses, verdictIn } from "./causes.js";
import { logLine, originOf } from "./origin.js";
import { decodeProgress, encodeProgress, PROGRESS, type TaskWithProgress } from "./progress.js";
import type { Delivered, SagaTimes } from "./protocol.js";
import { stackTraceOf } from "./stack.js";
import { TaskError, type Handler } from "./task.js";
import { afterWork, failureOf, OUTPUT_MAX, type Failure, type Verdict } from "./verdict.js";

/** The codes of the SDK's own failures. No handler has chosen them, so they are logged. */
const SDK_FAILURE_CODES = new Set(["DECODE", "OUTPUT", "COMMIT", "ROLLED_BACK", "NO_SAGA", "NO_HANDLER"]);
const LATE_FAILURES = new WeakMap<TaskError, Failure>();

/** What a handler has returned, encoded. */
export interface Result {
  output: Uint8Array;
  /** A `CommitRequest` without the ack. */
  commit?: Uint8Array | undefined;
}

export type Work = (job: Job) => Promise<Result>;
export type Decoder<T> = (body: Uint8Array, contentType: string) => T | Promise<T>;

/** What a job needs of its worker. */
export interface Host {
  namespace: string;
  codec?: Codec | undefined;
  hooks: readonly Hook[];
  warn(text: string): void;
  warnOnce: (text: string) => void;
  /** Has the keeper send this progress. */
  report(serial: number, progress: Uint8Array): void;
  /** Has the keeper settle with this failure at `deadline`, even if the handler blocks the event loop then. */
  limit(serial: number, deadline: number, failure: Failure): void;
  /** Tells the keeper of the new limits, in one message. No handler may begin before that. */
  postLimits(): void;
}

export class Job {
  readonly serial: number;
  readonly task: TaskWithProgress;
  readonly hasDependency: boolean;
  readonly firstEnqueuedAtMs: number;
  readonly outboxRow: string | undefined;
  readonly sagaTimes: SagaTimes;
  readonly isCheck: boolean;
  readonly host: Host;
  /** Once the handler was told to stop: the verdict that replaces its result. */
  interruption: Verdict | undefined;
  deadline = Infinity;
  /** Made on first use: most handlers never look at their signal. */
  #controller: AbortController | undefined;
  #timer: NodeJS.Timeout | undefined;
  #earlierProgress: Uint8Array;
  readonly #isCounted: boolean;

  constructor(delivered: Delivered, host: Host) {
    const { serial, task, hasDependency, isCounted, enqueuedAtMs, firstEnqueuedAtMs, progress, outboxRow, sagaTimes } = delivered;
    this.serial = serial;
    this.hasDependency = hasDependency;
    this.firstEnqueuedAtMs = firstEnqueuedAtMs;
    this.outboxRow = outboxRow;
    this.sagaTimes = sagaTimes ?? { startedAt: 0 };
    this.isCheck = delivered.isCheck ?? false;
    this.host = host;
    this.#isCounted = isCounted;
    this.#earlierProgress = progress;
    const signal = () => (this.#controller ??= new AbortController()).signal;
    const added: Pick<TaskWithProgress, "enqueuedAt" | "remainingMs" | typeof PROGRESS> = {
      enqueuedAt: new Date(enqueuedAtMs),
      remainingMs: () => Math.max(Math.floor(this.deadline - now()), 0),
      [PROGRESS]: {
        report: (value) => host.report(serial, encodeProgress(value, host.codec)),
        earlier: (format) => decodeProgress(this.#earlierProgress, format, host.codec),
      },
    };
    // A literal with a spread and further properties is several times slower.
    const getter = { get: signal, enumerable: true, configurable: true };
    this.task = Object.defineProperty(Object.assign(task, added), "signal", getter) as TaskWithProgress;
  }

  /** For a handler in the inbox's transaction: what its earlier attempts wrote was rolled back, so it must not resume. */
  dropEarlierProgress(): void {
    this.#earlierProgress = new Uint8Array();
  }

  /** Tells the handler to stop. */
  interrupt(reason: Error, verdict: Verdict): void {
    this.interruption ??= verdict;
    // The deadline of a handler that ignores its signal must not keep the process alive.
    this.#timer?.unref();
    (this.#controller ??= new AbortController()).abort(reason);
  }

  /** Sets the limit ahead of {@link limited}. Jobs that do so at the same time share a message to the keeper. */
  limit(deadline: number, late: TaskError): void {
    this.deadline = deadline;
    this.host.limit(this.serial, deadline, lateFailure(late));
  }

  /**
   * Runs a handler. At `deadline` it is told to stop and its message is settled with `late`, but this goes on waiting for it.
   * A counted lease is settled only after that wait. If the time is over already, because the process stood still, the handler
   * does not begin.
   */
  async limited<T>(deadline: number, late: TaskError, handle: () => T | Promise<T>, onLate?: () => void): Promise<T> {
    const ms = deadline - now();
    if (ms <= 0) throw late;
    if (deadline !== this.deadline) this.limit(deadline, late);
    this.host.postLimits();
    const timer = timers.setTimeout(() => {
      this.interrupt(new DOMException(late.message, "TimeoutError"), lateFailure(late));
      onLate?.();
    }, ms);
    this.#timer = this.interruption ? timer.unref() : timer;
    try {
      return await handle();
    } finally {
      timers.clearTimeout(timer);
    }
  }

  /** Drops what a handler has returned after it was told to stop, because its work may be unfinished. */
  unlessStopped<T>(returned: T): T {
    if (this.interruption) throw TaskError.retry("STOPPED", "the handler was told to stop");
    return returned;
  }

  /** Decodes the body, and calls the handler. Nothing is awaited in between unless the decoder is asynchronous. */
  async handle<T>(decode: Decoder<T>, handler: (body: T) => unknown): Promise<Result> {
    let body;
    try {
      body = decode(this.task.body, this.task.contentType);
      if (body instanceof Promise) body = await body;
    } catch (cause) {
      const verdict = verdictIn(cause);
      if (verdict) throw verdict;
      if (cause instanceof SchemaFailure) throw cause.cause;
      throw TaskError.permanent("DECODE", `expected a body that the handler can read, but ${textOf(cause)}`, { cause });
    }
    try {
      return await this.#resultOf(this.unlessStopped(await handler(body)));
    } catch (error) {
      throw verdictIn(error) ?? error;
    }
  }

  /** Encodes what a handler or a hook has returned. */
  async #resultOf(returned: unknown): Promise<Result> {
    const { output, commit } = partsOf(returned);
    if (types.isNativeError(output)) throw output;
    let code = "OUTPUT";
    try {
      const encoded = this.#encodeOutput(output, commit !== undefined);
      if (encoded.length > OUTPUT_MAX) {
        throw new Error(`expected an output of at most ${OUTPUT_MAX} bytes, but the handler gave ${encoded.length}`);
      }
      code = "COMMIT";
      return { output: encoded, commit: commit && (await this.#encodeCommit(commit)) };
    } catch (error) {
      throw afterWork(code, textOf(error), this.task.saga !== undefined);
    }
  }

  /** A hook has returned a value after its handler's success. It cannot see that result, so only a marked value replaces it. */
  async #replaced(result: Result, returned: unknown): Promise<Result> {
    const [hook, { commit }] = [`a hook on ${this.task.queue}`, partsOf(returned)];
    if (commit && result.commit && Object.keys(commit).length === 0) {
      const text = `${hook} would drop the handler's commit; return withOutput(output) to replace only the output`;
      throw afterWork("COMMIT", text, this.task.saga !== undefined);
    }
    if (commit || types.isNativeError(returned)) return this.#resultOf(returned);
    if (isWithOutput(returned)) return { output: (await this.#resultOf(returned)).output, commit: result.commit };
    // This is what `Promise.all([next(), …])` gives.
    if (Array.isArray(returned) && returned.includes(undefined)) return result;
    this.host.warnOnce(`${hook} returns a value, which is ignored; return nothing, or withOutput(output) to replace the output`);
    return result;
  }

  #encodeCommit(commit: Commit): Promise<Uint8Array> {
    const { namespace, codec, hooks } = this.host;
    checkCommit(commit);
    const request = commitRequest(namespace, commit, codec);
    return aroundSend(hooks, { operation: "commit", destination: "", count: countOf(request), via: "ack" }, (headers) => {
      addCommitHeaders(request, headers);
      return Promise.resolve(toBinary(CommitRequestSchema, request));
    });
  }

  #encodeOutput(output: unknown, hasCommit: boolean): Uint8Array {
    if (isLazy(output))
      throw new Error("expected a handler that has done its work, but it returned a generator, stream or promise");
    requireData(output, new Set());
    if (!hasCommit && isBareCommit(output)) {
      throw new Error(
        "expected data as the output, but it is a commit; return withCommit(commit, output) itself, or withCommit({}, output) for data",
      );
    }
    try {
      return encodeOutput(output, this.host.codec);
    } catch (error) {
      // `() => fetch(…)` returns a value by accident, and nothing reads the output of an undo.
      const isUnwanted = output instanceof Response || this.task.saga?.undo;
      if (isUnwanted && (error as Error).cause instanceof LossyValueError) return new Uint8Array();
      const advice = "return nothing from the handler, or convert its output (a Set to an array, say)";
      throw new Error(`${advice}: ${textOf(error)}`, { cause: error });
    }
  }

  #warn(text: string): void {
    this.host.warn(logLine(originOf(this.task), text));
  }

  /** It never rejects. */
  run(work: Work): Promise<Verdict> {
    return rememberingIntegers(() => this.#run(work));
  }

  async #run(work: Work): Promise<Verdict> {
    try {
      const { output, commit } = await aroundHandler(
        // A hook that drops an error would turn a refusal into proof.
        this.isCheck ? [] : this.host.hooks,
        this.task,
        () => work(this),
        (returned, inner) => (inner ? this.#replaced(inner, returned) : this.#resultOf(returned)),
      );
      // The keeper's timer may be behind this one.
      if (this.#isCounted && this.interruption && this.interruption.kind !== "release") return this.interruption;
      return output.length > 0 || commit ? { kind: "ack", output, commit } : { kind: "ack" };
    } catch (thrown) {
      if (this.interruption) return this.interruption;
      const error = verdictIn(thrown) ?? thrown;
      if (!(error instanceof TaskError)) this.#warn(`failed: ${inspect(error)}`);
      else if (error.kind === "unavailable") this.#warn(`is held: ${textWithCauses(error)}`);
      else if (SDK_FAILURE_CODES.has(error.code)) this.#warn(`failed with ${error.code}: ${error.message}`);
      return { ...failureOf(error), stackTrace: stackTraceOf(error) };
    }
  }
}

/** The work of a worker that is no participant. */
export function plainWork<T>(handler: Handler<T>, decode: Decoder<T>, timeoutMs?: number): Work {
  const handle: Work = (job) => job.handle(decode, (body) => handler(body, job.task));
  if (timeoutMs === undefined) return handle;
  const late = lateError(timeoutMs);
  return (job) => job.limited(now() + timeoutMs, late(job), () => handle(job));
}

/** The failure of a job that is past this timeout. */
export function lateError(timeoutMs: number): (job: Job) => TaskError {
  const text = `the handler gave no answer within ${timeoutMs} ms`;
  // Without a breaker, nothing would ever end the holds of a message that always hangs.
  const [held, retried] = [TaskError.unavailable(text), TaskError.retry("TIMEOUT", text)];
  return (job) => (job.hasDependency ? held : retried);
}

/** A message to the keeper copies each object once, so the jobs of a worker share this one. */
function lateFailure(late: TaskError): Failure {
  let failure = LATE_FAILURES.get(late);
  if (!failure) LATE_FAILURES.set(late, (failure = failureOf(late)));
  return failure;
}

/** Whether a value stands for work that may not have been done yet. */
function isLazy(value: unknown): boolean {
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return false;
  const { next, subscribe, then } = value as Record<string, unknown>;
  return Symbol.asyncIterator in value || [next, subscribe, then].some((method) => typeof method === "function");
}

/** Refuses unfinished work and commits at any depth. An encoder would write them as data, or drop them. */
function requireData(value: unknown, seen: Set<object>): void {
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value) || seen.has(value)) return;
  seen.add(value);
  const { then, toJSON } = value as Record<string, unknown>;
  if (typeof then === "function" || types.isGeneratorObject(value)) {
    throw new Error("expected a handler that has done its work, but its output has a promise or a generator");
  }
  if (isQueryBuilder(value)) {
    throw new Error(
      "expected a handler that has done its work, but its output has a query that has not run; await its execute()",
    );
  }
  if (partsOf(value).commit) {
    throw new Error("expected data as the output, but it has a commit; return one withCommit(…), and put the output in it");
  }
  if (types.isMap(value) || types.isSet(value)) for (const entry of value) requireData(entry, seen);
  // An object with `toJSON` chooses what it shows. The rest, such as the connection of an ORM's row, is no output.
  const shown: unknown = typeof toJSON === "function" ? toJSON.call(value, "") : value;
  for (const part of shown === value ? Object.values(value) : [shown]) requireData(part, seen);
}
