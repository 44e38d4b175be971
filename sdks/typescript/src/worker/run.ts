// The half of a worker that runs on the program's event loop.

import { AsyncResource } from "node:async_hooks";
import { hostname } from "node:os";
import { MessageChannel, type MessagePort } from "node:worker_threads";

import { offAbort, onAbort } from "../abort.js";
import { RefusedError, textOf } from "../errors.js";
import { inRange, now, TIMER_MAX_MS, timers, wholeInRange } from "../time.js";
import type { Connections } from "./connections.js";
import type { Core } from "./core.js";
import { Job, type Host, type Work } from "./job.js";
import { abandonAtExit } from "./outliving.js";
import { claim, FLUSH_MS, type FromKeeper, type Limit, type ToKeeper } from "./protocol.js";
import { markRunning, markStarting } from "./starting.js";
import type { Task, WorkerOptions, WorkerState } from "./task.js";
import type { Failure, Verdict } from "./verdict.js";

/** Handlers are started for this long at a time. Then the event loop gets a turn, for verdicts, signals and timers. */
const SLICE_MS = 5;
/** How long a leased message waits for a connection before it is given back. */
const CONNECTION_WAIT_MS = 1_000;
const RELEASE: Verdict = { kind: "release" };

/** Where a worker's messages come from, and what their handlers need. */
export interface Source {
  queues: string[];
  answersChecks?: boolean;
  /** The connections of the inbox's pool, if handlers run in its transactions. */
  connections?: Connections | undefined;
  /** Whether this message's handler holds a connection. By default, each does. */
  needsConnection?: (task: Task) => boolean;
}

/** Works on its queues until the signal is aborted, the server refuses, or all handlers hang. */
export async function runWorker(core: Core, source: Source, options: WorkerOptions, work: Work): Promise<void> {
  const { queues, answersChecks = false } = source;
  const { signal, name = `${hostname()}:${process.pid}` } = options;
  const concurrency = wholeInRange("concurrency", options.concurrency, 1, 5_000) ?? 8;
  const maxOverdue = wholeInRange("maxOverdue", options.maxOverdue, 0, 5_000) ?? 0;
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
  const handlers = new Handlers(core, port1, source, work);
  const stop = () => handlers.stop();
  const endRun = markRunning({ origins, setSkipping: (isSkipping) => handlers.setSkipping(isSkipping) });
  let leaveThread: ReturnType<Core["startKeeper"]> | undefined;
  let outliving: MessagePort | undefined;
  onAbort(signal, stop);
  try {
    const { isHung, keepsLeases, done, refusal } = await new Promise<Extract<FromKeeper, { type: "ended" }>>(
      (resolve, reject) => {
        port1.on("message", (message: FromKeeper) => {
          if (message.type === "state") report(message.state);
          else if (message.type === "receiving") endStart();
          else if (message.type === "ended") resolve(message);
          else handlers.onMessage(message);
        });
        const needsRoom = source.connections !== undefined;
        leaveThread = core.startKeeper(
          { port: port2, queues, answersChecks, needsRoom, concurrency, maxOverdue, leaseMs, drainMs, name },
          reject,
        );
      },
    );
    if (keepsLeases) {
      outliving = port1;
      abandonAtExit(port1, done);
    }
    if (isHung) throw new Error("expected handlers that end at their timeout, but all of them hang");
    if (refusal) throw new RefusedError(refusal.message, refusal);
  } finally {
    endStart();
    endRun();
    offAbort(signal, stop);
    handlers.end();
    if (!outliving) port1.close();
    await leaveThread?.(outliving);
    report("stopped");
  }
}

class Handlers {
  readonly #port: MessagePort;
  readonly #source: Source;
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
  #batches = 0;
  #hasEnded = false;
  #isClosed = false;
  /** Keeps the process alive for the settlement of a handler that has outlived the worker. */
  #flushTimer: NodeJS.Timeout | undefined;
  /** Bound, so that the next jobs do not inherit the context of the one that gave its connection back. */
  readonly #onRoom = AsyncResource.bind(() => this.#askForTurn());

  constructor(core: Core, port: MessagePort, source: Source, work: Work) {
    this.#source = source;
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
    source.connections?.workers.add(this.#onRoom);
    this.#askForTurn();
    port.once("close", () => {
      this.#isClosed = true;
      timers.clearTimeout(this.#flushTimer);
    });
  }

  onMessage(message: Exclude<FromKeeper, { type: "ended" | "state" | "receiving" }>): void {
    switch (message.type) {
      case "delivered":
        this.#batches++;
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
    for (const job of this.#jobs.values()) this.#source.connections?.giveUp(job);
  }

  setSkipping(isSkipping: boolean): void {
    this.#post({ type: "skipping", isSkipping });
  }

  end(): void {
    this.#hasEnded = true;
    this.#flush();
    this.#source.connections?.workers.delete(this.#onRoom);
    this.#interrupt([...this.#jobs.keys()], "the worker has ended");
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
      const { connections, needsConnection = () => true } = this.#source;
      const ends = now() + SLICE_MS;
      for (const [job, claimJob] of this.#waiting) {
        if (now() > ends) return this.#askForTurn();
        this.#waiting.delete(job);
        if (!claimJob()) this.#jobs.delete(job.serial);
        else if (connections && needsConnection(job.task) && this.#isWanted(job)) void this.#beginWith(connections, job);
        else this.#begin(job);
      }
      if (connections) this.#post({ type: "room", room: connections.room, batches: this.#batches });
    });
  }

  #isWanted(job: Job): boolean {
    return !this.#isStopping && !job.interruption;
  }

  /** This waits only if another worker has taken the free connections during the receive. */
  async #beginWith(connections: Connections, job: Job): Promise<void> {
    // The signal closes the connection, even if the handler goes on.
    onAbort(job.task.signal, () => connections.giveBack(job));
    const timer = timers.setTimeout(() => this.#interrupt([job.serial], "no connection is free"), CONNECTION_WAIT_MS);
    await connections.take(job);
    timers.clearTimeout(timer);
    this.#begin(job);
  }

  #begin(job: Job): void {
    if (!this.#isWanted(job)) return this.#returned(job, RELEASE);
    // In a context of its own, so that what a handler stores with `enterWith` reaches no other.
    const running = new AsyncResource("TicketrailJob").runInAsyncScope(() => job.run(this.#work));
    void running.then((verdict) => this.#returned(job, verdict));
  }

  #returned(job: Job, verdict: Verdict): void {
    this.#jobs.delete(job.serial);
    this.#verdicts.push([job.serial, verdict]);
    this.#source.connections?.giveBack(job);
    if (this.#hasEnded && !this.#isClosed) {
      timers.clearTimeout(this.#flushTimer);
      this.#flushTimer = timers.setTimeout(() => undefined, FLUSH_MS);
      // The process may exit before the next turn.
      return this.#flush();
    }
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
