// Calls over all their attempts: request ids, backoff, and whether a failed call may have had an effect.

import { randomFillSync } from "node:crypto";

import {
  create,
  fromBinary,
  type DescMessage,
  type DescMethodUnary,
  type MessageInitShape,
  type MessageShape,
} from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";

import type { Codec } from "../body.js";
import { RefusedError, textOf, UnavailableError, UnknownError } from "../errors.js";
import { TIMEOUT_MAX_MS, type CallOptions, type Settings } from "../settings.js";
import { inRange, now, sleep, within } from "../time.js";
import { RequestIdSchema, type RequestId } from "../wire.js";
import type { Admission } from "./admission.js";
import { Credentials, type CredentialsOptions, type Token } from "./credentials.js";
import { CLUSTER, hintOf } from "./hint.js";
import { LeaderProbe } from "./probe.js";
import { Routes } from "./routes.js";
import { isReply, isSealed, mayBlameItem, NoAnswer, NOT_SERVING, refusalOf, TooLarge } from "./status.js";
import { encodeRequest, withToken } from "./unary.js";

export const ATTEMPT_MS = 5_000;
const BACKOFF_BASE_MS = 25;
const BACKOFF_CAP_MS = 1_000;
/** A retry with less time than this could only turn "nothing happened" into "unknown". */
export const LEAST_ATTEMPT_MS = 50;

// A proxy may allow only 100 calls at a time on a connection, and makes the others wait. So long polls fill only a part of the main
// connection, and those beyond that get connections of their own.
const POLLS_ON_MAIN = 32;
const POLLS_PER_LANE = 90;
const MAX_LANES = 64;

/** Waiting helps after these, even if the server names no time. */
const BUSY = new Set(["RATE_LIMITED", "DISK_LOW", "TOO_MANY_REQUEST_IDS"]);
/** Waiting helps after these if the server names a time. */
const FULL = new Set(["QUEUE_FULL", "TOPIC_FULL", "QUOTA"]);
/** These are given without a look at the outcome of an earlier attempt. */
const BLIND = new Set(["", "UNAUTHENTICATED", "PERMISSION_DENIED", "QUOTA", "REQUEST_ID_OLD", "REQUEST_ID_REUSED"]);

/** Whether the same request may be accepted later. */
export function waitingHelps({ reason, retryAfterMs }: RefusedError): boolean {
  return BUSY.has(reason) || (FULL.has(reason) && retryAfterMs !== undefined);
}

/** Whether a call that has had no effect is tried again after this refusal. */
export function isRetried(refusal: RefusedError): boolean {
  // Nothing changes until an operator finalizes the upgrade.
  if (refusal.reason === "UPGRADING") return refusal.retryAfterMs !== undefined;
  return NOT_SERVING.has(refusal.reason) || waitingHelps(refusal);
}

/** The pause after so many failed attempts. */
export function backoff(refusal: RefusedError | undefined, failed: number): number {
  return (refusal?.retryAfterMs ?? 0) + Math.random() * Math.min(BACKOFF_BASE_MS * 2 ** failed, BACKOFF_CAP_MS);
}

/** The id of one write, and what is known of it. */
export class Ticket {
  token = randomFillSync(new Uint8Array(16));
  repeat = false;
  /** Whether an attempt may have taken effect. */
  inDoubt = false;

  get id(): RequestId {
    return create(RequestIdSchema, { token: this.token, repeat: this.repeat });
  }
}

export interface Options extends CallOptions {
  /** The wait of a long poll. It is added to the timeouts. */
  waitMs?: number;
  /** The timeout of an attempt, if it is to be shorter than usual. */
  attemptMs?: number;
  /** Whether a refusal for lack of room ends the call at once. */
  isImpatient?: boolean;
  /** Whether a refusal that one item may have caused ends the call at once, even in doubt, so that the others need not wait. */
  isDivisible?: boolean;
  /** Whether a failed attempt ends the call, unless it may have taken effect. */
  retriesOnlyInDoubt?: boolean;
  /** The call's metadata. It is read after the request is made. */
  headers?: Record<string, string>;
  /** That of the worker whose receive this is. */
  admission?: Admission;
  /** Hears of each failed attempt that is retried. */
  onRetry?: ((failure: NoAnswer | RefusedError) => void) | undefined;
}

export interface Call<I extends DescMessage, O extends DescMessage, T> {
  method: DescMethodUnary<I, O>;
  /** Absent for a read, which is never in doubt. */
  ticket?: Ticket;
  /** The request of one attempt, given what is left of the wait. */
  request: (waitMs: number) => MessageInitShape<I>;
  /** Reads the reply. A `RefusedError` that it throws is handled like a refusal of the whole call. */
  read: (reply: MessageShape<O>, sentAt: number) => T;
}

/** Connections to the cluster, and how many more long polls they take. */
interface Lane {
  routes: Routes;
  probe: LeaderProbe;
  room: number;
}

export interface RpcOptions extends CredentialsOptions {
  codec?: Codec | undefined;
  /** Workers outlast a late token, and a refusal without a reason, which comes from a proxy. */
  isOfWorkers?: boolean;
}

/** The calls of one client, or of its thread. */
export class Rpc {
  readonly settings: Settings;
  readonly credentials: Credentials;
  readonly codec: Codec | undefined;
  readonly #options: RpcOptions;
  readonly #lanes: Lane[] = [];
  readonly #main: Lane;

  constructor(settings: Settings, options: RpcOptions) {
    this.settings = settings;
    this.codec = options.codec;
    this.#options = options;
    this.credentials = new Credentials(settings, options);
    this.#main = this.#addLane(POLLS_ON_MAIN);
  }

  close(): void {
    for (const { routes } of this.#lanes) routes.close();
  }

  #addLane(room: number): Lane {
    const routes = new Routes(this.settings, this.#options.onWarning);
    const lane = { routes, probe: new LeaderProbe(this.settings, routes, this.credentials), room };
    this.#lanes.push(lane);
    return lane;
  }

  #laneForPoll(): Lane {
    const free = this.#lanes.find(({ room }) => room > 0);
    return free ?? this.#lanes[MAX_LANES] ?? this.#addLane(POLLS_PER_LANE);
  }

  /** The time that a call has for all its attempts. */
  timeoutOf({ timeoutMs }: CallOptions): number {
    return inRange("timeoutMs", timeoutMs, 1, TIMEOUT_MAX_MS) ?? this.settings.timeoutMs;
  }

  /** Makes a write under one request id. */
  write<I extends DescMessage, O extends DescMessage, T>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    read: Call<I, O, T>["read"],
    options: Options,
  ): Promise<T> {
    const ticket = new Ticket();
    const identified = () => ({ ...request, requestId: ticket.id });
    return this.call({ method, ticket, request: identified, read }, options);
  }

  async call<I extends DescMessage, O extends DescMessage, T>(call: Call<I, O, T>, options: Options): Promise<T> {
    const { ticket } = call;
    const { signal, waitMs = 0 } = options;
    const timeoutMs = this.timeoutOf(options);
    const waitEnds = now() + waitMs;
    const deadline = waitEnds + timeoutMs;
    // A reason that a server gave says more than a failed connection at the end.
    let told: RefusedError | undefined;
    for (let failed = 1; ; failed++) {
      if (signal?.aborted) throw ticket?.inDoubt ? unknown("the call was cancelled", signal.reason) : signal.reason;
      const firstToken = this.credentials.refresh();
      if (firstToken)
        await within(firstToken, deadline - now(), () => new UnavailableError("tokenProvider gave no token in time"));
      const [lane, polls] = waitMs > 0 ? [this.#laneForPoll(), 1] : [this.#main, 0];
      lane.room -= polls;
      let failure;
      try {
        return await this.#attempt(lane, call, options, Math.max(waitEnds - now(), 0), deadline);
      } catch (error) {
        if (!(error instanceof NoAnswer || error instanceof RefusedError)) throw error;
        failure = error;
      } finally {
        lane.room += polls;
      }
      if (ticket) {
        ticket.repeat = true;
        ticket.inDoubt ||= failure instanceof NoAnswer && failure.wasSent;
      }
      const inDoubt = ticket?.inDoubt ?? false;
      if ((options.retriesOnlyInDoubt && !inDoubt) || (options.isDivisible && mayBlameItem(failure))) throw failure;
      const refusal = failure instanceof RefusedError ? failure : undefined;
      const isFinal = refusal && !NOT_SERVING.has(refusal.reason);
      if (!isFinal) {
        told = refusal ?? told;
        if (refusal && !isRetried(refusal) && !inDoubt) throw this.unavailable(refusal);
      } else if (!waitingHelps(refusal)) {
        throw inDoubt && (BLIND.has(refusal.reason) || refusal instanceof TooLarge) ? unknown(refusal.message, refusal) : refusal;
      } else if (!inDoubt) {
        if (options.isImpatient) throw refusal;
        // The server may have stored this refusal as the outcome of the id.
        if (ticket) Object.assign(ticket, new Ticket());
      }
      if (signal?.aborted) continue;
      const pause = backoff(refusal, failed);
      if (now() + pause + LEAST_ATTEMPT_MS >= deadline) {
        throw inDoubt ? unknown(failure.message, failure) : isFinal ? refusal : this.unavailable(told ?? failure);
      }
      options.onRetry?.(failure);
      await sleep(pause, signal);
    }
  }

  async #attempt<I extends DescMessage, O extends DescMessage, T>(
    { routes, probe }: Lane,
    { method, ticket, request, read }: Call<I, O, T>,
    options: Options,
    waitMs: number,
    deadline: number,
  ): Promise<T> {
    const { signal, headers, attemptMs = ATTEMPT_MS } = options;
    const route = routes.route();
    const { origin, connection, cluster } = route;
    if (!connection.isReady) {
      try {
        await within(connection.ready, deadline - now(), () => new Error("no connection in time"), signal);
      } catch (error) {
        if (!signal?.aborted) routes.avoid(origin);
        throw new NoAnswer(`${origin} was not reached: ${textOf(error)}`, false);
      }
    }
    const sentAt = now();
    if (connection.isClosed || sentAt >= deadline || signal?.aborted) throw new NoAnswer(`${origin} was not reached`, false);
    const timeoutMs = Math.ceil(Math.min(attemptMs + waitMs, deadline - sentAt));
    const body = encodeRequest(method.input, request(waitMs));
    const token = this.credentials.choose();
    // A proxy can change the server behind a connection. One of another cluster then refuses the request.
    const metadata = withToken(token.text, cluster === undefined ? headers : { ...headers, [CLUSTER]: cluster });
    const unwatch = probe.watch(route, waitMs);
    let reply, message;
    try {
      reply = await connection.call({ method, body, metadata, timeoutMs, signal });
      message = fromBinary(method.output, reply.message);
    } catch (thrown) {
      const error = ConnectError.from(thrown);
      // Of the other calls, it is the answer that can be too large.
      const tooLarge = ticket && method.name !== "Receive" ? TooLarge.of(error, body.length) : undefined;
      const refusal = isReply(error) && (tooLarge ?? refusalOf(error));
      if (refusal && refusal.reason === "" && this.#options.isOfWorkers) {
        routes.leave(origin);
        throw new NoAnswer(`${origin}: ${refusal.message}`, true);
      }
      if (error.metadata.get("ticketrail-outage") === "keys") this.credentials.onKeysOutage(token);
      // A long poll ends with PERMISSION_DENIED if its token is revoked. A proxy that checks tokens gives no reason.
      if (refusal && (error.code === Code.Unauthenticated || refusal.reason === "PERMISSION_DENIED")) {
        unwatch();
        if (error.code === Code.Unauthenticated && ["Settle", "Extend"].includes(method.name))
          this.credentials.onLeaseRefused(token);
        this.credentials.readFiles();
        const hasNewTls = this.settings.tls !== connection.tls;
        if (hasNewTls) connection.close();
        if (hasNewTls || (await this.#renewToken(token, refusal, options, deadline))) throw new NoAnswer(refusal.message, false);
      }
      if (isSealed(error)) routes.avoidNone();
      if (refusal) {
        if (refusal.reason === "WRONG_CLUSTER") {
          connection.close();
          routes.avoid(origin);
        } else if (NOT_SERVING.has(refusal.reason) && !routes.follow(route, hintOf(error, this.settings))) {
          routes.leave(origin);
        }
        throw refusal;
      }
      if (!signal?.aborted) {
        const hadItsTime = error.code === Code.DeadlineExceeded && timeoutMs >= attemptMs + waitMs;
        const isSilent = !isReply(error) && hadItsTime && now() - connection.heardAt > attemptMs / 2;
        // The other calls that wait on this connection leave too.
        if (isSilent) connection.destroy("the server is silent");
        if (isSilent) routes.avoid(origin);
        else routes.leave(origin);
      }
      throw new NoAnswer(`${origin}: ${error.rawMessage}`, true);
    } finally {
      unwatch();
    }
    routes.follow(route, hintOf(reply.headers, this.settings));
    this.credentials.onAccepted(token);
    return read(message, sentAt);
  }

  /** Waits for a renewal of a token that was refused. Returns whether to try again. */
  async #renewToken(token: Token, refusal: RefusedError, { admission, signal }: Options, deadline: number): Promise<boolean> {
    const { credentials } = this;
    const isDenied = refusal.reason === "PERMISSION_DENIED";
    const patience = Math.min(ATTEMPT_MS, Math.max(deadline - now(), 0));
    const mayPass = await within(credentials.onRefused(token, isDenied), patience, () => refusal, signal).catch(() => true);
    if (!credentials.canChange || !this.#options.isOfWorkers) return mayPass;
    // A worker's other calls are about leases, so the server has let it in before.
    return (admission?.outlasts(refusal, token, credentials.isLatest(token)) ?? !isDenied) || mayPass;
  }

  /** The error of a call that has had no effect. */
  unavailable(cause: RefusedError | NoAnswer): UnavailableError {
    const { origins } = this.settings;
    const reason = cause instanceof RefusedError ? cause.reason : "";
    // The cause names only the node of the last attempt.
    const addresses = cause instanceof NoAnswer && origins.length > 1 ? ` (addresses: ${origins.join(", ")})` : "";
    return new UnavailableError(`no server accepted the call, so nothing happened: ${cause.message}${addresses}`, {
      reason,
      cause,
    });
  }
}

export function unknown(why: string, cause: unknown): UnknownError {
  return new UnknownError(`expected an outcome, but it is unknown: ${why}`, { cause });
}
