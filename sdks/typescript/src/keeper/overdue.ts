import { TIMER_MAX_MS } from "../time.js";

/** A handler hangs once it has been overdue for this many timeouts, and for at least this long. */
const HUNG_AFTER_TIMEOUTS = 5;
const HUNG_AFTER_MIN_MS = 5_000;

/** The deliveries whose handlers are past their timeout. */
export class Overdue {
  /** By serial. One with a counted lease has a timer, which fires when it counts as hung. */
  readonly #all = new Map<number, NodeJS.Timeout | undefined>();
  readonly #hungCounted = new Set<number>();
  #allHungTimer: NodeJS.Timeout | undefined;

  constructor(
    private readonly maxHandlers: number,
    private readonly events: { stalled(): void; allHung(): void },
  ) {}

  get count(): number {
    return this.#all.size;
  }

  /** One hung handler with a counted lease is enough, because its limit may allow no other. */
  get isStalled(): boolean {
    return this.#all.size >= this.maxHandlers || this.#hungCounted.size > 0;
  }

  add(serial: number, timeoutMs: number, isCounted: boolean): void {
    const hungMs = Math.min(Math.max(HUNG_AFTER_TIMEOUTS * timeoutMs, HUNG_AFTER_MIN_MS), TIMER_MAX_MS);
    const stall = () => {
      this.#hungCounted.add(serial);
      this.events.stalled();
    };
    this.#all.set(serial, isCounted ? setTimeout(stall, hungMs) : undefined);
    if (this.#all.size < this.maxHandlers) return;
    this.#allHungTimer ??= setTimeout(() => this.events.allHung(), hungMs);
    this.events.stalled();
  }

  delete(serial: number): void {
    clearTimeout(this.#all.get(serial));
    if (!this.#all.delete(serial)) return;
    this.#hungCounted.delete(serial);
    clearTimeout(this.#allHungTimer);
    this.#allHungTimer = undefined;
  }
}
