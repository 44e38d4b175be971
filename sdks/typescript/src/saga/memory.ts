import { DAY_MS } from "../time.js";
import { LONGEST_KEPT_MS, type StepRecord, type Transition } from "./record.js";

/** An inbox for tests. It forgets everything when the process ends, and then skips the undo of an earlier step. */
export class MemoryInbox {
  readonly #records = new Map<string, StepRecord>();
  #sweptAt = Date.now();

  /** @internal */
  change<T>(key: string, transition: Transition<T>): Promise<T> {
    const now = Date.now();
    if (now - this.#sweptAt > DAY_MS) this.#sweep(now);
    const [record, told] = transition(this.#records.get(key), now);
    this.#records.set(key, record);
    return Promise.resolve(told);
  }

  #sweep(now: number): void {
    this.#sweptAt = now;
    for (const [key, { changedAt }] of this.#records) if (now - changedAt > LONGEST_KEPT_MS) this.#records.delete(key);
  }
}
