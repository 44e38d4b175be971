const ofPools = new WeakMap<object, Connections>();

/** The part of a pool that handlers may hold: all but one connection, which stays for the rest of the application. */
export class Connections {
  /** A callback for each worker of the pool, called when a connection becomes free. */
  readonly workers = new Set<() => void>();
  readonly #holding = new Set<object>();
  readonly #waiting = new Map<object, () => void>();

  private constructor(private readonly limit: number) {}

  /** The same for all inboxes of a pool; `undefined` if the pool has no size in `options.max`, where `pg` keeps it. */
  static of(pool: object): Connections | undefined {
    const size = Number((pool as { options?: { max?: unknown } }).options?.max);
    if (size >= 1 && !ofPools.has(pool)) ofPools.set(pool, new Connections(Math.max(size - 1, 1)));
    return ofPools.get(pool);
  }

  /** How many messages one worker may ask for. A receive reserves nothing: an idle worker would hold up the busy ones. */
  get room(): number {
    const free = this.limit - this.#holding.size;
    return free > 0 ? Math.max(Math.floor(free / this.workers.size), 1) : 0;
  }

  /** Resolves once the job may hold a connection, or has given up. */
  take(job: object): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.set(job, resolve);
      this.#admit();
    });
  }

  /** Ends the job's wait, if it waits. */
  giveUp(job: object): void {
    this.#waiting.get(job)?.();
    this.#waiting.delete(job);
  }

  /** Passes the job's connection on to the next job, or ends its wait for one. */
  giveBack(job: object): void {
    if (!this.#holding.delete(job)) return this.giveUp(job);
    this.#admit();
    for (const wake of this.workers) wake();
  }

  #admit(): void {
    for (const [job, begin] of this.#waiting) {
      if (this.#holding.size >= this.limit) return;
      this.#waiting.delete(job);
      this.#holding.add(job);
      begin();
    }
  }
}
