import type { Verdict } from "../worker/verdict.js";

const REST_MS = 1_000;
/** After this many unavailable results in a row, the whole dependency is taken to be down, and not just a few keys. */
const ALL_DOWN_FROM = 20;

/** What decides whether a delivery's slot rests. */
export interface Resting {
  /** False if a breaker slows the worker down, or a test server skips time. */
  readonly mayRest: boolean;
  /** Whether the verdict `unavailable` holds its key, so that the next message has another. */
  readonly holdsKey: boolean;
}

/** The slots that rest after a dependency was unavailable. */
export class Rests {
  readonly #timers = new Set<NodeJS.Timeout>();
  #inARow = 0;
  #isSkipping = false;

  constructor(private readonly onEnd: () => void) {}

  get count(): number {
    return this.#timers.size;
  }

  /** Counts a handler's result, and lets a slot rest if that calls for it. */
  note({ mayRest, holdsKey }: Resting, kind: Verdict["kind"]): void {
    if (kind === "release") return;
    this.#inARow = kind === "unavailable" ? this.#inARow + 1 : 0;
    if (!mayRest || this.#isSkipping || this.#inARow < (holdsKey ? ALL_DOWN_FROM : 1)) return;
    const timer: NodeJS.Timeout = setTimeout(() => this.#end(timer), REST_MS);
    this.#timers.add(timer);
  }

  /** A test server that skips time would not wait for a rest. */
  setSkipping(isSkipping: boolean): void {
    this.#isSkipping = isSkipping;
    for (const timer of this.#timers) this.#end(timer);
  }

  #end(timer: NodeJS.Timeout): void {
    clearTimeout(timer);
    this.#timers.delete(timer);
    this.onEnd();
  }
}
