import { halves, takeBatch } from "../rpc/merged.js";
import { ATTEMPT_MS, type Rpc } from "../rpc/rpc.js";
import { mayBlameItem } from "../rpc/status.js";
import { now, sleep, toDuration, toMs } from "../time.js";
import { QueueService, type ExtendResult } from "../wire.js";

/** The pause after a failed extension, and the shortest time between two. */
const LEAST_MS = 100;
/** The server cuts the lease of a step to this once its saga is being undone. */
const LAST_MINUTE_MS = 60_000;
/** That cut comes without notice, so the counted lease of a step is extended at least this often. */
const STEP_INTERVAL_MS = 20_000;
/** The least time for the answer to an extension. */
const LEAST_PATIENCE_MS = 1_000;
/** How long a new progress waits for its extension. Later ones replace it meanwhile. */
const PROGRESS_DELAY_MS = 1_000;

/** The lease of one delivery. */
export interface Lease {
  readonly token: Uint8Array;
  /** A limit counts it, so it is kept for as long as its handler runs. */
  readonly isCounted: boolean;
  readonly hasSaga: boolean;
  /** Only a counted lease becomes overdue: at its handler's timeout, or when its saga refuses an extension. */
  isOverdue: boolean;
  /** When that saga stops waiting for a result; `Infinity` without a refusal. */
  withdrawnAt: number;
  /** When it ends at the earliest. */
  endsAt: number;
  /** The time between two extensions. */
  intervalMs: number;
  /** When it is extended next; `Infinity` while an extension is under way, or if there will be none. */
  dueAt: number;
  /** Whether the local clock has passed `endsAt` or `withdrawnAt`. */
  isOver: boolean;
  /** The handler's latest progress, while the server may not have it. */
  progress?: Uint8Array | undefined;
}

export interface LeaseEvents<L> {
  /** The local clock says that it has ended. The cluster's may not: it stands still while there is no leader. */
  over(lease: L): void;
  /** The server says that it has ended. */
  lost(lease: L): void;
}

/** Extends each lease when a third of it is over. Extensions have calls of their own, so they wait for no settlement. */
export class Leases<L extends Lease> {
  readonly #kept = new Set<L>();
  #timer: NodeJS.Timeout | undefined;
  #timerAt = Infinity;

  constructor(
    private readonly rpc: Rpc,
    private readonly leaseMs: number | undefined,
    private readonly events: LeaseEvents<L>,
    private readonly ended: AbortSignal,
  ) {
    ended.addEventListener("abort", () => clearTimeout(this.#timer));
  }

  /** Keeps a lease that had `remainingMs` left at the time `from`. */
  keep(lease: L, from: number, remainingMs: number): void {
    this.#kept.add(lease);
    lease.endsAt = from + remainingMs;
    const thirdMs = Math.max((this.leaseMs ?? remainingMs) / 3, LEAST_MS);
    const longestMs = lease.isCounted && lease.hasSaga ? STEP_INTERVAL_MS : Infinity;
    lease.intervalMs = Math.min(thirdMs, longestMs);
    lease.dueAt = Math.max(Math.min(lease.endsAt - 2 * thirdMs, from + longestMs), now() + LEAST_MS);
    if (lease.progress) this.report(lease, lease.progress);
    this.#wakeFor(lease);
  }

  /** Has the next extension carry this progress, and brings it forward. */
  report(lease: L, progress: Uint8Array): void {
    lease.progress = progress;
    this.#extendWithin(lease, PROGRESS_DELAY_MS);
  }

  /** Marks all further extensions as overdue, and sends the first at once, so that a breaker hears of the hang. */
  markOverdue(lease: L): void {
    lease.isOverdue = true;
    this.#extendWithin(lease, 0);
  }

  drop(lease: L): void {
    this.#kept.delete(lease);
  }

  #extendWithin(lease: L, ms: number): void {
    if (lease.dueAt === Infinity) return;
    lease.dueAt = Math.min(lease.dueAt, now() + ms);
    this.#wakeFor(lease);
  }

  #wakeFor(lease: L): void {
    const at = Math.min(lease.dueAt, lease.isOver ? Infinity : Math.min(lease.endsAt, lease.withdrawnAt));
    if (at >= this.#timerAt || this.ended.aborted) return;
    clearTimeout(this.#timer);
    this.#timerAt = at;
    this.#timer = setTimeout(() => this.#check(), Math.max(at - now(), 1));
  }

  #check(): void {
    this.#timerAt = Infinity;
    const time = now();
    const due = [];
    for (const lease of this.#kept) {
      if (!lease.isOver && Math.min(lease.endsAt, lease.withdrawnAt) <= time) {
        lease.isOver = true;
        this.events.over(lease);
      }
      // Those that are nearly due share the call.
      if (lease.dueAt <= time + lease.intervalMs / 8) {
        lease.dueAt = Infinity;
        due.push(lease);
      }
      this.#wakeFor(lease);
    }
    while (due.length > 0) void this.#extend(takeBatch(due, ({ token, progress }) => token.length + (progress?.length ?? 0)));
  }

  async #extend(leases: L[], hasProgress = true): Promise<void> {
    const extensions = leases.map(({ token, progress, isOverdue }) => ({
      leaseToken: token,
      lease: toDuration(this.leaseMs),
      progress: hasProgress ? progress : undefined,
      overdue: isOverdue,
    }));
    // A silent node must be left while there is still time to ask another one.
    const attemptMs = Math.max(Math.min(ATTEMPT_MS, ...leases.map((lease) => lease.intervalMs * 0.75)), LEAST_PATIENCE_MS);
    const options = { signal: this.ended, attemptMs, timeoutMs: 2 * attemptMs, isDivisible: true };
    let answer;
    try {
      answer = await this.rpc.write(
        QueueService.method.extend,
        { extensions },
        ({ results }, sentAt) => ({ results, sentAt }),
        options,
      );
    } catch (error) {
      if (mayBlameItem(error)) {
        if (leases.length > 1) return halves(leases).forEach((half) => void this.#extend(half));
        // A progress that is refused must not cost the lease.
        if (extensions[0]?.progress) return this.#extend(leases, false);
        // A full disk or a missing permission lasts a while, so the usual pause is too short.
        await sleep(Math.min(LEAST_PATIENCE_MS, ...leases.map(({ intervalMs }) => intervalMs / 2)), this.ended);
      }
    }
    for (const [index, lease] of leases.entries()) {
      const outcome = answer?.results[index]?.outcome;
      if (outcome?.case === "extended" && lease.progress === extensions[index]?.progress) lease.progress = undefined;
      if (this.#kept.has(lease)) this.#extended(lease, outcome, answer?.sentAt ?? 0, extensions[index]?.overdue ?? false);
    }
  }

  #extended(lease: L, outcome: ExtendResult["outcome"] | undefined, sentAt: number, wasOverdue: boolean): void {
    if (outcome?.case === "extended") {
      this.keep(lease, sentAt, toMs(outcome.value.leaseRemaining) ?? 0);
      // The timeout came while this extension was under way.
      if (lease.isOverdue && !wasOverdue) this.#extendWithin(lease, 0);
      return;
    }
    const reason = outcome?.case === "error" ? outcome.value.reason : "";
    if (reason === "LEASE_LOST") {
      this.drop(lease);
      return this.events.lost(lease);
    }
    if (reason === "SAGA_CANCELLING" || reason === "STEP_OVERDUE") this.#refusedBySaga(lease);
    else lease.dueAt = now() + (lease.isOver ? LEAST_PATIENCE_MS : LEAST_MS);
    this.#wakeFor(lease);
  }

  /** Gives the handler the rest of the lease, at most a minute. A counted lease is then extended as overdue. */
  #refusedBySaga(lease: L): void {
    lease.endsAt = Math.min(lease.endsAt, now() + LAST_MINUTE_MS);
    if (lease.isCounted) {
      lease.isOverdue = true;
      lease.withdrawnAt = lease.endsAt;
      lease.dueAt = now();
    }
  }
}
