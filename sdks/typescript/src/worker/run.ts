// The half of a worker that runs on the program's event loop.

import { AsyncResource } from "node:async_hooks";
import { hostname } from "node:os";
import { MessageChannel, type MessagePort } from "node:worker_threads";

import { RefusedError, textOf } from "../errors.js";
import { inRange, now, TIMER_MAX_MS, timers, wholeInRange } from "../time.js";
import type { Core } from "./core.js";
import { Job, type Host, type Work } from "./job.js";
import { claim, type FromKeeper, type Limit, type ToKeeper } from "./protocol.js";
import { markRunning, markStarting } from "./starting.js";
import type { WorkerOptions, WorkerState } from "./task.js";
import type { Failure, Verdict } from "./verdict.js";

/** Handlers are started for this long at a time. Then the event loop gets a turn, for verdicts, signals and timers. */
const SLICE_MS = 5;
const RELEASE: Verdict = { kind: "release" };

/** Works on these queues until the signal is aborted, the server refuses, or all handlers hang. */
export async function runWorker(core: Core, queues: string[], options: WorkerOptions, work: Work): Promise<void> {
  const { signal, name = `${hostname()}:${process.pid}` } = options;
  const concurrency = wholeInRange("concurrency", options.concurrency, 1, 5_000) ?? 8;
  const leaseMs = inRange("leaseMs", options.leaseMs, 1_000, 12 * 3_600_000);
  const drainMs = inRange("drainMs", options.drainMs, 0, TIMER_MAX_MS) ?? 20_000;
  if (signal?.aborted) return;

  const report = (state: WorkerState) => {
    try {
      options.onState?.(state);
    } catch (error) {
      core.warn(`onState failed: ${textOf(error)}`);
    }
  };
  const { origins } = core.rpc.settings;
  const endStart = markStarting({ origins, queues });
  report("working");
  const { port1, port2 } = new MessageChannel();
  const handlers = new Handlers(core, port1, work);
  const stop = () => handlers.stop();
  const endRun = markRunning({ origins, setSkipping: (isSkipping) => handlers.setSkipping(isSkipping) });
  let leaveThread: (() => Promise<void>) | undefined;
  signal?.addEventListener("abort", stop);
  try {
    await new Promise<void>((resolve, reject) => {
      port1.on("message", (message: FromKeeper) => {
        if (message.type === "state") report(message.state);
        else if (message.type === "receiving") endStart();
        else if (message.type !== "ended") handlers.onMessage(message);
        else if (message.isHung) reject(new Error("expected handlers that end at their timeout, but all of them hang"));
        else if (message.refusal) reject(new RefusedError(message.refusal.message, message.refusal));
        else resolve();
      });
      leaveThread = core.startKeeper({ port: port2, queues, concurrency, leaseMs, drainMs, name }, reject);
    });
  } finally {
    endStart();
    endRun();
    signal?.removeEventListener("abort", stop);
    handlers.interruptAll("the worker has ended");
    port1.close();
    await leaveThread?.();
    report("stopped");
  }
}

class Handlers {
  readonly #port: MessagePort;
  readonly #work: Work;
  readonly #host: Host;
  /** All whose handler has not returned. */
  readonly #jobs = new Map<number, Job>();
  /** Those that have not begun, in the order of their delivery, each with the function that claims it. */
  readonly #waiting = new Map<Job, () => boolean>();
  #verdicts: [number, Verdict][] = [];
  #limits: { serial: number; deadline: number; failure: Failure }[] = [];
  #isStopping = false;
  #hasTurn = false;

  constructor(core: Core, port: MessagePort, work: Work) {
    this.#port = port;
    this.#work = work;
    this.#host = {
      namespace: core.rpc.settings.namespace,
      codec: core.rpc.codec,
      hooks: core.hooks,
      warn: (text) => core.warn(text),
      warnOnce: core.warnOnce,
      report: (serial, progress) => this.#post({ type: "progress", serial, progress }),
      limit: (serial, deadline, failure) => this.#limits.push({ serial, deadline, failure }),
      postLimits: () => this.#postLimits(),
    };
  }

  onMessage(message: Exclude<FromKeeper, { type: "ended" | "state" | "receiving" }>): void {
    switch (message.type) {
      case "delivered":
        for (const [index, delivered] of message.batch.entries()) {
          const job = new Job(delivered, this.#host);
          this.#jobs.set(job.serial, job);
          this.#waiting.set(job, () => claim(message.claims, index));
        }
        // Not at once: after a blocked loop, news of these very leases may be next on the port.
        return this.#askForTurn();
      case "interrupt":
        return this.#interrupt(message.serials, message.why);
      case "ping":
        return this.#post({ type: "pong" });
      case "warning":
        return this.#host.warn(message.text);
    }
  }

  stop(): void {
    this.#isStopping = true;
    this.#post({ type: "stop" });
  }

  setSkipping(isSkipping: boolean): void {
    this.#post({ type: "skipping", isSkipping });
  }

  interruptAll(why: string): void {
    this.#interrupt([...this.#jobs.keys()], why);
  }

  #interrupt(serials: number[], why: string): void {
    for (const serial of serials) this.#jobs.get(serial)?.interrupt(new DOMException(why, "AbortError"), RELEASE);
  }

  #askForTurn(): void {
    if (this.#hasTurn) return;
    this.#hasTurn = true;
    timers.setImmediate(() => {
      this.#hasTurn = false;
      this.#flush();
      const ends = now() + SLICE_MS;
      for (const [job, claimJob] of this.#waiting) {
        if (now() > ends) return this.#askForTurn();
        this.#waiting.delete(job);
        if (!claimJob()) this.#jobs.delete(job.serial);
        else if (this.#isStopping || job.interruption) this.#returned(job, RELEASE);
        else this.#begin(job);
      }
    });
  }

  #begin(job: Job): void {
    // In a context of its own, so that what a handler stores with `enterWith` reaches no other.
    const running = new AsyncResource("TicketrailJob").runInAsyncScope(() => job.run(this.#work));
    void running.then((verdict) => this.#returned(job, verdict));
  }

  #returned(job: Job, verdict: Verdict): void {
    this.#jobs.delete(job.serial);
    this.#verdicts.push([job.serial, verdict]);
    if (job.deadline === Infinity) return this.#askForTurn();
    // If another handler blocked the loop before the next turn, the keeper would take this one for late. A microtask is soon
    // enough, and lets handlers that end together share a message.
    void Promise.resolve().then(() => this.#flush());
  }

  #postLimits(): void {
    if (this.#limits.length === 0) return;
    const time = now();
    const limits = this.#limits.map(({ serial, deadline, failure }): Limit => [
      serial,
      Math.max(Math.ceil(deadline - time), 1),
      failure,
    ]);
    this.#limits = [];
    this.#post({ type: "limits", limits });
  }

  #flush(): void {
    if (this.#verdicts.length > 0) this.#post({ type: "returned", verdicts: this.#verdicts });
    this.#verdicts = [];
  }

  #post(message: ToKeeper): void {
    this.#port.postMessage(message);
  }
}
