// Shared calls: concurrent sends to one queue go in one request. So do events of one topic, and starts of one definition.
// docs/reference/sdks.md "Shared calls" has the rules, which all SDKs follow.

import { AsyncResource } from "node:async_hooks";

import type { DescMessage, MessageShape } from "@bufbuild/protobuf";

import { offAbort, onAbort } from "./abort.js";
import { RefusedError, textOf, UnknownError } from "./errors.js";
import { callOptions, unreadable } from "./requests.js";
import { MERGED_BYTES } from "./rpc/merged.js";
import { backoff, isRetried, LEAST_ATTEMPT_MS, Ticket, unknown, type Options, type Rpc } from "./rpc/rpc.js";
import { lacksRoom, NoAnswer, NOT_SERVING } from "./rpc/status.js";
import type { CallOptions } from "./settings.js";
import { EVENTS, MESSAGES, STARTS, textBytes, type Kind } from "./sharing/kinds.js";
import { now, sleep, timers } from "./time.js";

/** While so many calls to a destination are unanswered, further items gather for the next one. */
const IN_FLIGHT = 4;
/** The longest time for which items gather. */
const LONGEST_WAIT_MS = 10;
/** An item with less time than this does not wait. */
const LEAST_TIME_MS = 100;
/** A larger item goes alone. */
const ITEM_BYTES = 32 << 10;

/** The context in which the SDK was loaded. A shared call runs in it, and so sees the async storage of none of its callers. */
const NO_CALLER = new AsyncResource("TicketrailSharedCall");

/** Says that an item has had no effect. It gathers again after its backoff, or goes alone, if it has the time. */
class NoEffect {
  constructor(
    readonly next: "again" | "alone",
    readonly failure: NoAnswer | RefusedError,
  ) {}
}

type Reply<Answer> = Answer | NoEffect;

/** An item that has gathered, and the wait of its caller. */
class Waiting<Item, Answer> {
  readonly item: Item;
  readonly deadline: number;
  readonly #settled = Promise.withResolvers<Reply<Answer>>();
  readonly reply = this.#settled.promise;
  /** Whether it is in a request. From then on, a caller that leaves cannot be told that nothing happened. */
  isSent = false;
  hasEnded = false;
  /** Hears that the caller has left. */
  onLeave: (() => void) | undefined;
  readonly #signal: AbortSignal | undefined;
  readonly #timer: NodeJS.Timeout;

  constructor(item: Item, timeoutMs: number, signal: AbortSignal | undefined) {
    this.item = item;
    this.deadline = now() + timeoutMs;
    this.#signal = signal;
    onAbort(signal, this.leave);
    this.#timer = timers.setTimeout(this.leave, timeoutMs);
  }

  /** Ends the wait at its cancellation or its deadline. */
  readonly leave = (): void => {
    const signal = this.#signal;
    const why = signal?.aborted ? "the call was cancelled" : "the operation timed out";
    if (this.isSent) this.fail(unknown(why, signal?.reason));
    else this.answer(new NoEffect("alone", new NoAnswer(why, false)));
    this.onLeave?.();
  };

  answer(reply: Reply<Answer>): void {
    this.#end();
    this.#settled.resolve(reply);
  }

  fail(error: unknown): void {
    this.#end();
    this.#settled.reject(error);
  }

  #end(): void {
    this.hasEnded = true;
    timers.clearTimeout(this.#timer);
    offAbort(this.#signal, this.leave);
  }
}

/** The calls to one queue, topic or definition. It exists while one is in flight. */
interface Gathering<Item, Answer> {
  readonly name: string;
  inFlight: number;
  waiting: Waiting<Item, Answer>[];
  /** The size of `waiting`, at most. */
  bytes: number;
  /** Sends `waiting` after the longest wait. */
  timer: NodeJS.Timeout | undefined;
}

/** A client's gatherings of one kind of item. */
class Gatherings<Item extends object, Answer, I extends DescMessage, O extends DescMessage> {
  readonly #rpc: Rpc;
  readonly #kind: Kind<Item, Answer, I, O>;
  readonly #all = new Map<string, Gathering<Item, Answer>>();

  constructor(rpc: Rpc, kind: Kind<Item, Answer, I, O>) {
    this.#rpc = rpc;
    this.#kind = kind;
  }

  /** Sends the item to the queue, topic or definition `name`: in a shared call, or else with `alone`. */
  async send(name: string, item: Item, options: CallOptions, alone: (options: Options) => Promise<Answer>): Promise<Answer> {
    const { signal } = options;
    let leftMs = this.#rpc.timeoutOf(options);
    const deadline = now() + leftMs;
    // A reason that a server gave says more than a failed connection at the end.
    let told: RefusedError | undefined;
    const bytes = this.#kind.bytesOf(item);
    let mayGather = bytes <= ITEM_BYTES;
    for (let failed = 1; mayGather && leftMs >= LEAST_TIME_MS && !signal?.aborted; failed++) {
      let gathering = this.#all.get(name);
      if (!gathering) this.#all.set(name, (gathering = { name, inFlight: 0, waiting: [], bytes: 0, timer: undefined }));
      if (gathering.inFlight < IN_FLIGHT) {
        const endFlight = this.#beginFlight(gathering);
        // A send that waits for room is not in flight: it would make those of other keys gather.
        const onRetry = (failure: Error) => (lacksRoom(failure) ? endFlight() : undefined);
        try {
          return await alone({ ...callOptions({ signal, timeoutMs: leftMs }), onRetry });
        } finally {
          endFlight();
        }
      }
      const reply = await this.#gather(gathering, new Waiting<Item, Answer>(item, leftMs, signal), bytes + textBytes(item));
      if (!(reply instanceof NoEffect)) return reply;
      signal?.throwIfAborted();
      const { failure } = reply;
      const refusal = failure instanceof RefusedError ? failure : undefined;
      mayGather = reply.next === "again";
      const pause = mayGather ? backoff(refusal, failed) : 0;
      told = refusal ?? told;
      if (now() + pause + LEAST_ATTEMPT_MS >= deadline) {
        throw refusal && !NOT_SERVING.has(refusal.reason) ? refusal : this.#rpc.unavailable(told ?? failure);
      }
      if (mayGather) await sleep(pause, signal);
      leftMs = Math.max(Math.floor(deadline - now()), 1);
    }
    return alone(callOptions({ signal, timeoutMs: leftMs }));
  }

  flush(): void {
    for (const gathering of this.#all.values()) this.#sendWaiting(gathering);
  }

  #gather(gathering: Gathering<Item, Answer>, waiting: Waiting<Item, Answer>, bytes: number): Promise<Reply<Answer>> {
    if (gathering.bytes + bytes > MERGED_BYTES) this.#sendWaiting(gathering);
    gathering.bytes += bytes;
    if (gathering.waiting.push(waiting) === this.#kind.most) this.#sendWaiting(gathering);
    else gathering.timer ??= timers.setTimeout(() => this.#sendWaiting(gathering), LONGEST_WAIT_MS);
    return waiting.reply;
  }

  /** Counts a call as in flight, until the returned function is first called. */
  #beginFlight(gathering: Gathering<Item, Answer>): () => void {
    let hasEnded = false;
    gathering.inFlight++;
    return () => {
      if (hasEnded) return;
      hasEnded = true;
      if (--gathering.inFlight < IN_FLIGHT) this.#sendWaiting(gathering);
      if (gathering.inFlight === 0) this.#all.delete(gathering.name);
    };
  }

  /** Begins a call with what has gathered. */
  #sendWaiting(gathering: Gathering<Item, Answer>): void {
    if (gathering.waiting.length === 0) return;
    const time = now();
    // After a blocked event loop, the timer of a deadline may not have fired yet.
    for (const waiting of gathering.waiting) if (waiting.deadline <= time) waiting.leave();
    const list = gathering.waiting.filter(({ hasEnded }) => !hasEnded);
    timers.clearTimeout(gathering.timer);
    gathering.timer = undefined;
    gathering.waiting = [];
    gathering.bytes = 0;
    if (list.length === 0) return;
    void NO_CALLER.runInAsyncScope(() => this.#deliver(gathering, list));
  }

  /** Makes the call, and tells each caller what became of its item. It never rejects. */
  async #deliver(gathering: Gathering<Item, Answer>, list: Waiting<Item, Answer>[]): Promise<void> {
    const [ticket, endFlight] = [new Ticket(), this.#beginFlight(gathering)];
    try {
      const reply = await this.#call(gathering.name, list, ticket, endFlight);
      const sent = list.filter(({ isSent }) => isSent);
      for (const [index, waiting] of sent.entries()) {
        try {
          if (this.#kind.countOf(reply) !== sent.length) throw unreadable("a result for each item");
          const result = this.#kind.read(reply, index);
          // Alone, a refused item waits for room, or gets the error that it would always get.
          waiting.answer(result instanceof RefusedError ? new NoEffect("alone", result) : result);
        } catch (error) {
          waiting.fail(error);
        }
      }
    } catch (error) {
      // This refusal depends only on the request, so the server has given it to each earlier attempt too.
      const isInvalid = error instanceof RefusedError && error.reason === "INVALID";
      for (const waiting of list) {
        if (ticket.inDoubt && !isInvalid) waiting.fail(error instanceof UnknownError ? error : unknown(textOf(error), error));
        else waiting.answer(noEffect(error));
      }
    } finally {
      endFlight();
    }
  }

  /** The server keeps no outcome of a request without effect. So an earlier attempt that is on its way could still find room. */
  #settlesDoubt(reply: MessageShape<O>): boolean {
    const results = Array.from({ length: this.#kind.countOf(reply) }, (_, index) => this.#kind.read(reply, index));
    const refusals = results.filter((result): result is RefusedError => result instanceof RefusedError);
    const mayFindRoom = refusals.length === results.length && refusals.some(({ retryAfterMs }) => retryAfterMs !== undefined);
    return this.#kind.hasPosition(reply) && !mayFindRoom;
  }

  /** It has one attempt, and is repeated only while its outcome is unknown. */
  #call(name: string, list: Waiting<Item, Answer>[], ticket: Ticket, onNoRoom: () => void): Promise<MessageShape<O>> {
    const kind = this.#kind;
    const allLeft = new AbortController();
    const onLeave = () => (list.every(({ hasEnded }) => hasEnded) ? allLeft.abort() : undefined);
    for (const waiting of list) waiting.onLeave = onLeave;
    const headers: Record<string, string> = {};
    const request = () => {
      // This runs once there is a connection, and the request is written at once. A repeat has the items of the first attempt.
      if (!ticket.repeat) for (const waiting of list) waiting.isSent = !waiting.hasEnded;
      const items = list.filter(({ isSent }) => isSent).map(({ item }) => item);
      // For the server's quotas.
      headers["ticketrail-shared"] = String(items.length);
      return kind.request(ticket.id, this.#rpc.settings.namespace, name, items);
    };
    const read = (reply: MessageShape<O>) => {
      if (!ticket.inDoubt || this.#settlesDoubt(reply)) return reply;
      onNoRoom();
      throw new NoAnswer("the queue is full", true);
    };
    const leftMs = Math.max(...list.map(({ deadline }) => deadline)) - now();
    const options = { signal: allLeft.signal, timeoutMs: Math.max(Math.floor(leftMs), 1), retriesOnlyInDoubt: true, headers };
    return this.#rpc.call({ method: kind.method, ticket, request, read }, options);
  }
}

type GatheringsOf<K> =
  K extends Kind<infer Item extends object, infer Answer, infer I, infer O> ? Gatherings<Item, Answer, I, O> : never;

/** All that a client has gathered. */
export class Sharing {
  readonly messages: GatheringsOf<typeof MESSAGES>;
  readonly events: GatheringsOf<typeof EVENTS>;
  readonly starts: GatheringsOf<typeof STARTS>;

  constructor(rpc: Rpc) {
    this.messages = new Gatherings(rpc, MESSAGES);
    this.events = new Gatherings(rpc, EVENTS);
    this.starts = new Gatherings(rpc, STARTS);
  }

  /** Sends all that has gathered. */
  flush(): void {
    for (const gatherings of [this.messages, this.events, this.starts]) gatherings.flush();
  }
}

/** What follows for the items of a call that has failed without an effect. */
function noEffect(error: unknown): NoEffect {
  // Sent alone, they could swamp a cluster that is recovering.
  if (error instanceof NoAnswer || (error instanceof RefusedError && isRetried(error) && !lacksRoom(error)))
    return new NoEffect("again", error);
  // The cause may lie in one item, so it is no refusal of the others.
  return new NoEffect("alone", new NoAnswer(textOf(error), false));
}
