import { DAY_MS } from "../time.js";
import type { StepRecord, Transition } from "./record.js";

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
    for (const [key, { state, changedAt }] of this.#records) {
      // The undo of a call that did not end may come for as long as a saga can last.
      const days = state.name === "begun" || state.name === "undoing" ? 400 : 30;
      if (now - changedAt > days * DAY_MS) this.#records.delete(key);
    }
  }
}
