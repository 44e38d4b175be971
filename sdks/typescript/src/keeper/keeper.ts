// The half of a worker that runs in the thread: it receives for the free slots, and sees each delivery through to its settlement.

import { ClientError, ConfigError, RefusedError } from "../errors.js";
import { Admission } from "../rpc/admission.js";
import { BATCH_MAX } from "../rpc/merged.js";
import { Ticket, waitingHelps, type Options, type Rpc } from "../rpc/rpc.js";
import { now, sleep, TIMER_MAX_MS, toDuration, toMs } from "../time.js";
import { QueueService, type Delivery } from "../wire.js";
import { logLine, originOf, type Origin } from "../worker/origin.js";
import { claim, FLUSH_MS, type FromKeeper, type Limit, type Start, type ToKeeper } from "../worker/protocol.js";
import type { WorkerState } from "../worker/task.js";
import type { Failure, Verdict } from "../worker/verdict.js";
import { deliveredOf } from "./delivered.js";
import { Leases, type Lease } from "./leases.js";
import { Overdue } from "./overdue.js";
import { Rests, type Resting } from "./rests.js";
import { QUIET_MS, REPORT_EVERY_MS, Settler } from "./settler.js";

const RECEIVE_WAIT_MS = 10_000;
/** The least time between two receives that bring nothing. */
const EMPTY_PAUSE_MS = 100;
/** How long handlers have to return once they are told to stop. */
const GRACE_MS = 1_000;
/** How long the program's event loop may take to begin a handler. */
const BEGIN_TIMEOUT_MS = 5_000;
const RELEASE: Verdict = { kind: "release" };

/** A delivery whose handler has not returned, or whose lease is not settled. */
interface Held extends Lease, Resting {
  readonly serial: number;
  readonly name: string;
  readonly origin: Origin;
  /** Its slot stays taken until the settlement: its queue has limits, or its saga's next step must precede new ones. */
  readonly keepsSlot: boolean;
  /** Keeps its handler from beginning. Returns false if it is too late for that. */
  readonly claim: () => boolean;
  /** Replaces the result of a handler that has kept its lease past the timeout. */
  late?: Failure;
  hasReturned: boolean;
  hasSlot: boolean;
  state: "open" | "settling" | "settled";
  limit?: NodeJS.Timeout;
}

export class Keeper {
  readonly #rpc: Rpc;
  readonly #start: Start;
  readonly #stopping = new AbortController();
  readonly #ended = new AbortController();
  readonly #leases: Leases<Held>;
  readonly #settler: Settler;
  readonly #held = new Map<number, Held>();
  readonly #waiters = new Set<() => void>();
  readonly #admission = new Admission((text) => this.#warn(text));
  readonly #rests = new Rests(() => this.#wake());
  /** How many more handlers can get a connection. */
  #room: number;
  #batches = 0;
  #hasDrained = false;
  #serial = 0;
  #free: number;
  #running = 0;
  #settling = 0;
  #reportAt: number | undefined;
  readonly #overdue: Overdue;
  #isHung = false;
  #isLoopBlocked = false;
  #isDisconnected = false;
  #hasAsked = false;
  #state: WorkerState = "working";

  constructor(rpc: Rpc, start: Start) {
    this.#rpc = rpc;
    this.#start = start;
    this.#free = start.concurrency;
    this.#room = start.needsRoom ? 0 : Infinity;
    const allHung = () => {
      this.#isHung = true;
      this.#stop();
    };
    this.#overdue = new Overdue(start.concurrency + start.maxOverdue, { stalled: () => this.#reportState(), allHung });
    const ended = this.#ended.signal;
    this.#settler = new Settler(rpc, ended, (text) => this.#warn(text));
    const events = { over: (held: Held) => this.#onLeaseExpired(held), lost: (held: Held) => this.#lost(held) };
    this.#leases = new Leases(rpc, start.leaseMs, events, ended);
    start.port.on("message", (message: ToKeeper) => this.#onMessage(message));
    start.port.once("close", () => this.#ended.abort());
  }

  async run(): Promise<void> {
    const receiving = this.#receiveAll().finally(() => this.#stop());
    const draining = this.#until(() => this.#stopping.signal.aborted).then(() => this.#drain());
    const [refusal, drainEnds] = await Promise.all([receiving, draining]);
    await this.#until(() => this.#settling === 0, Math.max(drainEnds - now(), 0) + FLUSH_MS);
    if (this.#settling > 0) {
      this.#warn(`stopped with ${this.#settling} messages unsettled; they will be delivered again: ${this.#settler.lastFailure}`);
    }
    const kept: Held[] = [];
    for (const held of this.#held.values()) {
      if (held.state === "open") kept.push(held);
      else this.#leases.drop(held);
    }
    const done = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
    this.#post({ type: "ended", refusal, isHung: this.#isHung, keepsLeases: kept.length > 0, done });
    await this.#until(() => kept.every(({ state }) => state === "settled"));
    Atomics.store(done, 0, 1);
    Atomics.notify(done, 0);
    this.#ended.abort();
    this.#start.port.close();
  }

  /** How many handlers could begin now. */
  #startable(): number {
    // While settlements pile up, more messages would only add to them.
    if (this.#isLoopBlocked || this.#settling >= 2 * this.#start.concurrency) return 0;
    const extra = Math.min(this.#overdue.count, this.#start.maxOverdue);
    return Math.min(this.#free + extra - this.#rests.count, this.#room, BATCH_MAX);
  }

  /** Receives until the stop. Returns the refusal that makes it pointless to go on. */
  async #receiveAll(): Promise<Extract<FromKeeper, { type: "ended" }>["refusal"]> {
    const { signal } = this.#stopping;
    const onRetry = ({ message }: Error) => this.#report(message);
    for (;;) {
      while (!signal.aborted && this.#startable() <= 0) await this.#until(() => signal.aborted || this.#startable() > 0);
      if (signal.aborted) return undefined;
      const [ticket, count, askedAt] = [new Ticket(), this.#startable(), now()];
      const receive = (options: Options) => this.#receive(ticket, count, options);
      // The first receive does not wait: its answer shows that the token is good, before that can expire.
      const waitMs = this.#rpc.credentials.canChange && !this.#admission.isAdmitted ? 0 : RECEIVE_WAIT_MS;
      try {
        if ((await receive({ signal, waitMs, timeoutMs: 60_000, onRetry })) || waitMs === 0) continue;
      } catch (error) {
        if (error instanceof ConfigError) return { message: error.message, reason: "INVALID", metadata: {} };
        if (error instanceof RefusedError && !waitingHelps(error)) {
          return { message: error.message, reason: error.reason, metadata: error.metadata };
        }
        if (this.#stopping.signal.aborted) {
          // A reply may have been on its way. Its leases would run out, and each would count as a failure.
          if (ticket.inDoubt) await receive({ timeoutMs: FLUSH_MS, attemptMs: FLUSH_MS / 2 }).catch(() => 0);
          return undefined;
        }
        if (!(error instanceof ClientError)) throw error;
        this.#report(error.message);
      }
      await sleep(askedAt + EMPTY_PAUSE_MS - now(), signal);
    }
  }

  /** Returns the number of deliveries. */
  #receive(ticket: Ticket, maxMessages: number, options: Options): Promise<number> {
    const { queues, answersChecks, leaseMs, name } = this.#start;
    const [queue, ...moreQueues] = queues;
    const { namespace } = this.#rpc.settings;
    const request = { namespace, queue, moreQueues, maxMessages, lease: toDuration(leaseMs), worker: name, answersChecks };
    return this.#rpc.call(
      {
        method: QueueService.method.receive,
        ticket,
        request: (waitMs) => {
          if (!this.#hasAsked) this.#post({ type: "receiving" });
          this.#hasAsked = true;
          return { ...request, requestId: ticket.id, wait: toDuration(waitMs) };
        },
        read: ({ deliveries, waited }, sentAt) => {
          this.#admission.onAccepted();
          this.#reportAt = undefined;
          this.#isDisconnected = false;
          this.#reportState();
          this.#take(deliveries, sentAt + (toMs(waited) ?? 0));
          return deliveries.length;
        },
      },
      { ...options, admission: this.#admission },
    );
  }

  /** Keeps the leases, before any handler hears of them. */
  #take(deliveries: Delivery[], leasedAt: number): void {
    const isWanted = !this.#stopping.signal.aborted && !this.#isLoopBlocked;
    const batch = [];
    const claims = new Int32Array(new SharedArrayBuffer(deliveries.length * Int32Array.BYTES_PER_ELEMENT));
    for (const [index, delivery] of deliveries.entries()) {
      const delivered = deliveredOf(delivery, ++this.#serial);
      const { serial, hasDependency, isCounted, sagaTimes, task } = delivered;
      const held: Held = {
        serial,
        name: `${task.id} on ${task.queue}`,
        origin: originOf(task),
        // A copy, so that the lease does not keep the whole reply in memory.
        token: delivery.leaseToken.slice(),
        keepsSlot: delivery.limited || delivery.saga !== undefined,
        isCounted,
        hasSaga: delivery.saga !== undefined,
        claim: claim.bind(undefined, claims, index),
        holdsKey: delivery.holdsKey,
        mayRest: !hasDependency && !sagaTimes?.skipped,
        hasReturned: false,
        hasSlot: true,
        state: "open",
        endsAt: 0,
        intervalMs: 0,
        dueAt: 0,
        isOver: false,
        isOverdue: false,
        withdrawnAt: Infinity,
      };
      this.#held.set(serial, held);
      this.#free--;
      this.#running++;
      this.#leases.keep(held, leasedAt, toMs(delivery.leaseRemaining) ?? 0);
      if (isWanted) batch.push(delivered);
      else this.#returned(serial, RELEASE);
    }
    if (batch.length === 0) return;
    this.#batches++;
    if (this.#start.needsRoom) this.#room = 0;
    this.#post({ type: "delivered", batch, claims });
    const serials = batch.map(({ serial }) => serial);
    setTimeout(() => this.#giveBackNotBegun(serials), BEGIN_TIMEOUT_MS);
  }

  /** Releases the messages that the event loop has not begun, and receives no more until that runs again. */
  #giveBackNotBegun(serials: number[]): void {
    const notBegun = serials.filter((serial) => this.#held.get(serial)?.claim());
    if (notBegun.length === 0 || this.#ended.signal.aborted) return;
    if (!this.#isLoopBlocked) {
      this.#warn(`the event loop was blocked, so messages of ${this.#start.queues.join(", ")} were given back`);
      this.#post({ type: "ping" });
    }
    this.#isLoopBlocked = true;
    for (const serial of notBegun) this.#returned(serial, RELEASE);
    this.#wake();
  }

  #onTimeout(held: Held, ms: number, failure: Failure): void {
    const keepsLease = held.isCounted && held.state === "open";
    if (keepsLease) {
      this.#leases.markOverdue(held);
      // A stop counts no failure.
      if (this.#hasDrained) return;
      held.late = failure;
      const text = "is still running after its timeout, and keeps its lease until its handler returns";
      const warning = logLine(held.origin, `${text}; maxOverdue lets other messages use its slot`);
      held.limit = setTimeout(() => this.#warn(warning), GRACE_MS);
    } else {
      this.#settle(held, failure);
    }
    this.#overdue.add(held.serial, ms, keepsLease);
    this.#wake();
  }

  #reportState(): void {
    let state: WorkerState = this.#isDisconnected ? "disconnected" : "working";
    if (this.#isLoopBlocked || this.#overdue.isStalled) state = "stalled";
    if (this.#stopping.signal.aborted) state = "draining";
    if (state !== this.#state) this.#post({ type: "state", state });
    this.#state = state;
  }

  #onMessage(message: ToKeeper): void {
    if (message.type === "stop") return this.#stop();
    // A timeout still counts, or a message that always hangs would come for ever.
    if (message.type === "abandon") return this.#held.forEach((held) => this.#settle(held, held.late ?? RELEASE));
    if (message.type === "skipping") return this.#rests.setSkipping(message.isSkipping);
    if (message.type === "room") {
      if (message.batches === this.#batches) this.#room = message.room;
      return this.#wake();
    }
    if (message.type === "pong") {
      this.#isLoopBlocked = false;
      return this.#wake();
    }
    if (message.type === "returned") {
      for (const [serial, verdict] of message.verdicts) this.#returned(serial, verdict);
      return this.#wake();
    }
    if (message.type === "limits") return message.limits.forEach((limit) => this.#limit(limit));
    const held = this.#held.get(message.serial);
    if (held?.state === "open") this.#leases.report(held, message.progress);
  }

  #limit([serial, ms, failure]: Limit): void {
    const held = this.#held.get(serial);
    if (held?.state !== "open" || held.late) return;
    clearTimeout(held.limit);
    held.limit = setTimeout(() => this.#onTimeout(held, ms, failure), ms);
  }

  #returned(serial: number, result: Verdict): void {
    const held = this.#held.get(serial);
    if (!held) return;
    held.hasReturned = true;
    clearTimeout(held.limit);
    this.#running--;
    this.#overdue.delete(serial);
    const verdict = held.withdrawnAt <= now() ? RELEASE : (held.late ?? result);
    this.#rests.note(held, verdict.kind);
    this.#settle(held, verdict);
    this.#releaseIfDone(held);
  }

  /** Only the first verdict counts. The lease is kept until it is answered. */
  #settle(held: Held, verdict: Verdict): void {
    if (held.state !== "open") return;
    clearTimeout(held.limit);
    held.state = "settling";
    this.#settling++;
    this.#send(held, verdict);
  }

  #send(held: Held, verdict: Verdict): void {
    const done = (refused?: string) => {
      if (refused !== undefined && verdict.kind !== "release") this.#warn(`${held.name} was not settled: ${refused}`);
      // The ack came too late for its saga, but the lease still takes a slot of its limit.
      if (refused !== undefined && verdict.kind === "ack" && held.isOverdue) return this.#send(held, RELEASE);
      this.#settling--;
      this.#settled(held);
    };
    this.#settler.settle({ token: held.token, origin: held.origin, verdict, progress: held.progress, decidedAt: now(), done });
  }

  #settled(held: Held): void {
    held.state = "settled";
    this.#leases.drop(held);
    this.#releaseIfDone(held);
    this.#wake();
  }

  #releaseIfDone(held: Held): void {
    if (!held.hasReturned) return;
    if (held.hasSlot && (held.state === "settled" || !held.keepsSlot)) {
      held.hasSlot = false;
      this.#free++;
    }
    if (held.state === "settled") this.#held.delete(held.serial);
  }

  #onLeaseExpired(held: Held): void {
    if (held.state === "open") this.#post({ type: "interrupt", serials: [held.serial], why: "the lease has run out" });
  }

  #lost(held: Held): void {
    // An extension that comes after its own settlement is refused too.
    if (held.state !== "open") return;
    this.#warn(`the lease of ${held.name} is lost: another worker may have the message`);
    this.#post({ type: "interrupt", serials: [held.serial], why: "the lease is lost" });
    // The timeout runs on, since the handler may hang. Only the warning about a kept lease is void.
    if (held.late) clearTimeout(held.limit);
    this.#settled(held);
  }

  #stop(): void {
    this.#stopping.abort();
    this.#wake();
  }

  /** Gives handlers the drain time, and releases the uncounted leases of those that go on. Returns when that time ends. */
  async #drain(): Promise<number> {
    const drainMs = this.#isHung ? 0 : this.#start.drainMs;
    const ends = now() + drainMs;
    await this.#until(() => this.#running === 0, drainMs);
    if (this.#running > 0) this.#post({ type: "interrupt", serials: [...this.#held.keys()], why: "the worker is stopping" });
    await this.#until(() => this.#running === 0, GRACE_MS);
    this.#hasDrained = true;
    for (const held of this.#held.values()) {
      if (!held.isCounted || held.claim()) this.#settle(held, RELEASE);
    }
    return ends;
  }

  /** Waits until the condition holds, for `ms` at most. */
  #until(holds: () => boolean, ms?: number): Promise<void> {
    return new Promise((resolve) => {
      const end = () => {
        clearTimeout(timer);
        this.#waiters.delete(check);
        resolve();
      };
      const check = () => (holds() ? end() : undefined);
      const timer = ms === undefined ? undefined : setTimeout(end, Math.min(ms, TIMER_MAX_MS));
      this.#waiters.add(check);
      check();
    });
  }

  #wake(): void {
    this.#reportState();
    for (const check of this.#waiters) check();
  }

  #report(why: string): void {
    this.#reportAt ??= now() + QUIET_MS;
    if (now() < this.#reportAt) return;
    this.#reportAt = now() + REPORT_EVERY_MS;
    this.#isDisconnected = true;
    this.#reportState();
    this.#warn(`cannot receive from ${this.#start.queues.join(", ")}, and keeps trying: ${why}`);
  }

  #warn(text: string): void {
    this.#post({ type: "warning", text });
  }

  #post(message: FromKeeper): void {
    this.#start.port.postMessage(message);
  }
}
