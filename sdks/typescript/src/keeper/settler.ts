import { create, fromBinary, type MessageInitShape } from "@bufbuild/protobuf";

import { ClientError, RefusedError, textOf } from "../errors.js";
import { halves, takeBatch } from "../rpc/merged.js";
import { isRetried, waitingHelps, type Options, type Rpc } from "../rpc/rpc.js";
import { itemRefusal, mayBlameItem } from "../rpc/status.js";
import { now, sleep, toDuration } from "../time.js";
import { CommitRequestSchema, CommitService, QueueService, SettlementSchema } from "../wire.js";
import { logLine, type Origin } from "../worker/origin.js";
import { TaskError } from "../worker/task.js";
import { afterWork, failureOf, type Verdict } from "../worker/verdict.js";

/** Failing receives or settlements are logged once they have lasted this long, and then every `REPORT_EVERY_MS`. */
export const QUIET_MS = 3_000;
export const REPORT_EVERY_MS = 30_000;
/** With two, one batch fills while the other is committed. */
const BATCHES_IN_FLIGHT = 2;
const PAUSE_MS = 100;
/** The deadline of one call. It is not the client's, which may be too short for a commit that waits for room. */
const CALL_MS = 30_000;

interface Item {
  token: Uint8Array;
  origin: Origin;
  verdict: Verdict;
  progress: Uint8Array | undefined;
  decidedAt: number;
  /** It has been refused, and would hold up the others in a batch. */
  isAlone?: boolean;
  /** Called once, with the reason if the server did not take the verdict. */
  done: (refused?: string) => void;
}

/**
 * Sends verdicts in batches, until each is answered or the worker has ended. Only the server knows whether a lease still lasts.
 * A verdict cannot take effect twice, even under a new request id: the first time ends the lease.
 */
export class Settler {
  /** Why the latest attempt failed. */
  lastFailure = "no answer";
  readonly #queue: Item[] = [];
  #reportAt = 0;
  #inFlight = 0;
  #isScheduled = false;

  constructor(
    private readonly rpc: Rpc,
    private readonly ended: AbortSignal,
    private readonly warn: (text: string) => void,
  ) {}

  settle(item: Item): void {
    const { verdict } = item;
    if (verdict.kind === "ack" && verdict.commit) return void this.#commit(item, verdict.commit);
    if (item.isAlone) return void this.#send([item]);
    this.#queue.push(item);
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.#pump();
    });
  }

  #pump(): void {
    while (this.#inFlight < BATCHES_IN_FLIGHT && this.#queue.length > 0 && !this.ended.aborted) {
      this.#inFlight++;
      void this.#send(takeBatch(this.#queue, bytesOf)).finally(() => {
        this.#inFlight--;
        this.#pump();
      });
    }
  }

  async #send(batch: Item[]): Promise<void> {
    const options = { ...this.#optionsFor(batch), isImpatient: true, isDivisible: true };
    let results;
    try {
      const request = { settlements: batch.map(settlementOf) };
      results = await this.rpc.write(QueueService.method.settle, request, (reply) => reply.results, options);
    } catch (error) {
      if (isPassing(error) || (error instanceof RefusedError && waitingHelps(error) && !mayBlameItem(error))) {
        return void this.#again(batch, error);
      }
      if (batch.length === 1) return batch.forEach((item) => this.#refused(item, error));
      return halves(batch).forEach((half) => void this.#send(half));
    }
    for (const [index, item] of batch.entries()) {
      const outcome = results[index]?.outcome;
      if (outcome?.case === "error") this.#refused(item, itemRefusal(outcome.value));
      else item.done();
    }
  }

  #refused(item: Item, error: unknown): void {
    item.isAlone = mayBlameItem(error);
    if (error instanceof RefusedError && waitingHelps(error)) return void this.#again([item], error);
    const isLost = error instanceof RefusedError && error.reason === "LEASE_LOST";
    const verdict = isLost ? undefined : withoutDependency(item.verdict);
    if (verdict) this.settle({ ...item, verdict });
    else if (error instanceof RefusedError && isRetried(error)) void this.#again([item], error);
    else item.done(causeOf(error));
  }

  #optionsFor(items: Item[]): Options {
    return { signal: this.ended, timeoutMs: CALL_MS, onRetry: (failure) => this.#report(items, failure) };
  }

  /** Notes a failure after which these verdicts are sent again. */
  #report(items: Item[], error: unknown): void {
    const time = now();
    this.lastFailure = causeOf(error);
    if (this.ended.aborted || time < this.#reportAt || items.every(({ decidedAt }) => time - decidedAt < QUIET_MS)) return;
    this.#reportAt = time + REPORT_EVERY_MS;
    this.warn(`cannot settle, and keeps trying: ${this.lastFailure}`);
  }

  async #again(items: Item[], error: unknown): Promise<void> {
    this.#report(items, error);
    await sleep((error instanceof RefusedError ? error.retryAfterMs : undefined) ?? PAUSE_MS, this.ended);
    if (!this.ended.aborted) for (const item of items) this.settle(item);
  }

  async #commit(item: Item, encoded: Uint8Array): Promise<void> {
    try {
      const commit = fromBinary(CommitRequestSchema, encoded);
      commit.settle.push(create(SettlementSchema, settlementOf(item)));
      await this.rpc.write(CommitService.method.commit, commit, () => undefined, this.#optionsFor([item]));
      item.done();
    } catch (error) {
      if (isPassing(error)) return this.#again([item], error);
      const reason = error instanceof ClientError ? error.reason : "";
      if (reason === "LEASE_LOST") return item.done(textOf(error));
      // An invalid commit can never succeed. That includes one that is too large for a request.
      const failure =
        reason === "INVALID"
          ? afterWork("COMMIT", textOf(error), item.origin.sagaId !== undefined)
          : TaskError.retry(reason || "COMMIT", textOf(error));
      if (failure.code === "COMMIT") this.warn(logLine(item.origin, `failed with COMMIT: ${failure.message}`));
      this.settle({ ...item, verdict: failureOf(failure) });
    }
  }
}

function bytesOf({ token, verdict, progress }: Item): number {
  if (verdict.kind === "ack") return token.length + (verdict.output?.length ?? 0);
  const texts = verdict.kind === "release" ? [] : [verdict.code, verdict.text, verdict.dependency, verdict.stackTrace];
  return token.length + (progress?.length ?? 0) + Buffer.byteLength(texts.join(""));
}

function causeOf(error: unknown): string {
  return error instanceof ClientError && error.reason ? `${error.message} (${error.reason})` : textOf(error);
}

/** Whether the call got no answer, so that the same one may get one. */
function isPassing(error: unknown): boolean {
  if (error instanceof DOMException) return error.name === "AbortError";
  return error instanceof ClientError && error.kind !== "refused" && error.reason !== "UPGRADING";
}

/** The verdict without the name of its dependency, which the handler may have got wrong; `undefined` if it names none. */
function withoutDependency(verdict: Verdict): Verdict | undefined {
  return verdict.kind === "unavailable" && verdict.dependency !== undefined ? { ...verdict, dependency: undefined } : undefined;
}

function settlementOf({ token: leaseToken, verdict, progress }: Item): MessageInitShape<typeof SettlementSchema> {
  if (verdict.kind === "ack") return { leaseToken, verdict: { case: "ack", value: { output: verdict.output } } };
  if (verdict.kind === "release") return { leaseToken, verdict: { case: "release", value: { progress } } };
  const { kind, code, text, dependency, stackTrace } = verdict;
  const delay = toDuration(verdict.delayMs);
  if (kind === "unavailable")
    return { leaseToken, verdict: { case: "unavailable", value: { dependency, text, delay, progress } } };
  const failure = { code, text, progress, stackTrace };
  if (kind === "retry") return { leaseToken, verdict: { case: "retry", value: { ...failure, delay } } };
  return { leaseToken, verdict: { case: "reject", value: { ...failure, noEffect: kind === "noEffect" } } };
}
