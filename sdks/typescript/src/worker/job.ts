// One delivery, from its body to its verdict.

import { inspect } from "node:util";

import { toBinary } from "@bufbuild/protobuf";

import { encodeOutput } from "../body.js";
import { WithCommit } from "../commit.js";
import { textOf } from "../errors.js";
import { commitRequest } from "../requests.js";
import { now } from "../time.js";
import { inSpan } from "../trace.js";
import { CommitRequestSchema } from "../wire.js";
import type { Delivered } from "./protocol.js";
import { TaskError, type Handler, type Task } from "./task.js";
import { failureOf, OUTPUT_MAX, type Failure, type Verdict } from "./verdict.js";

/** The codes of the SDK's own permanent failures. No handler has chosen them, so they are logged. */
const UNFIT = new Set(["DECODE", "NO_SAGA", "NO_HANDLER"]);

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
  warn(text: string): void;
  /** Has the keeper settle with this failure after `ms`, even if the handler blocks the event loop then. */
  limit(serial: number, ms: number, failure: Failure): void;
}

export class Job {
  readonly serial: number;
  readonly task: Task;
  readonly hasDependency: boolean;
  readonly host: Host;
  /** Once the handler was told to stop: the verdict that replaces its failure. */
  interruption: Verdict | undefined;
  deadline = Infinity;
  /** Made on first use: most handlers never look at their signal. */
  #controller: AbortController | undefined;

  constructor({ serial, task, hasDependency, enqueuedAtMs }: Delivered, host: Host) {
    this.serial = serial;
    this.hasDependency = hasDependency;
    this.host = host;
    const signal = () => (this.#controller ??= new AbortController()).signal;
    this.task = {
      ...task,
      enqueuedAt: new Date(enqueuedAtMs),
      get signal() {
        return signal();
      },
      remainingMs: () => Math.max(Math.floor(this.deadline - now()), 0),
    };
  }

  /** Tells the handler to stop. */
  interrupt(reason: Error, verdict: Verdict): void {
    this.interruption ??= verdict;
    (this.#controller ??= new AbortController()).abort(reason);
  }

  /**
   * Runs a handler. At `deadline` it is told to stop and its message is settled with `late`, but this goes on waiting for it.
   * If that time is over already, because the process stood still, the handler does not begin.
   */
  async limited<T>(deadline: number, late: TaskError, handle: () => T | Promise<T>, onLate?: () => void): Promise<T> {
    const ms = deadline - now();
    if (ms <= 0) throw late;
    const failure = failureOf(late);
    this.deadline = deadline;
    this.host.limit(this.serial, ms, failure);
    const timer = setTimeout(() => {
      this.interrupt(new DOMException(late.message, "TimeoutError"), failure);
      onLate?.();
    }, ms);
    try {
      return await handle();
    } finally {
      clearTimeout(timer);
    }
  }

  /** Decodes the body, and calls the handler. Nothing is awaited in between unless the decoder is asynchronous. */
  async handle<T>(decode: Decoder<T>, handler: (body: T) => unknown): Promise<Result> {
    let body;
    try {
      body = decode(this.task.body, this.task.contentType);
      if (body instanceof Promise) body = await body;
    } catch (cause) {
      if (cause instanceof TaskError) throw cause;
      throw TaskError.permanent("DECODE", `expected a body that the handler can read, but ${textOf(cause)}`, { cause });
    }
    const returned = await handler(body);
    const { output, commit } = returned instanceof WithCommit ? returned : { output: returned, commit: undefined };
    // The work is done, so neither failure is permanent: a saga would take the step for one without an effect.
    return {
      output: orRetry("OUTPUT", () => encodeOutput(output)),
      commit: commit && orRetry("COMMIT", () => toBinary(CommitRequestSchema, commitRequest(this.host.namespace, commit))),
    };
  }

  /** It never rejects. */
  async run(work: Work): Promise<Verdict> {
    try {
      const { output, commit } = await inSpan(this.task, () => work(this));
      if (output.length <= OUTPUT_MAX) return output.length > 0 || commit ? { kind: "ack", output, commit } : { kind: "ack" };
      const text = `expected an output of at most ${OUTPUT_MAX} bytes, but the handler gave ${output.length}`;
      return { kind: this.task.saga ? "retry" : "permanent", code: "OUTPUT", text };
    } catch (error) {
      if (this.interruption) return this.interruption;
      const { id, queue } = this.task;
      // The server keeps the code and the text, but not the stack.
      if (!(error instanceof TaskError)) this.host.warn(`the handler of ${id} on ${queue} failed: ${inspect(error)}`);
      else if (error.kind === "unavailable") this.host.warn(`${id} on ${queue} is held: ${error.message}`);
      else if (error.kind === "permanent" && UNFIT.has(error.code))
        this.host.warn(`${id} on ${queue} is rejected: ${error.message}`);
      return failureOf(error);
    }
  }
}

/** The work of a worker that is no participant. */
export function plainWork<T>(handler: Handler<T>, decode: Decoder<T>, timeoutMs?: number): Work {
  const handle: Work = (job) => job.handle(decode, (body) => handler(body, job.task));
  if (timeoutMs === undefined) return handle;
  const text = `the handler gave no answer within ${timeoutMs} ms`;
  // Without a breaker, nothing would ever end the holds of a message that always hangs.
  const [held, retried] = [TaskError.unavailable(text), TaskError.retry("TIMEOUT", text)];
  return (job) => job.limited(now() + timeoutMs, job.hasDependency ? held : retried, () => handle(job));
}

function orRetry<T>(code: string, make: () => T): T {
  try {
    return make();
  } catch (cause) {
    throw TaskError.retry(code, textOf(cause), { cause });
  }
}
