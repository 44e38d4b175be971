import type { Delivery } from "../wire.js";

/** One receive in this many ignores the ranks, so that no queue starves. */
const FAIR_EVERY = 16;
const RANK_MAX = 2 ** 32 - 1;

interface Ranked {
  readonly name: string;
  /** The fewest steps that came before one of its own. */
  rank: number;
  /** The last receive that brought a message of it. */
  served: number;
}

/** Which queues a receive prefers: undos, and then later steps, so that sagas finish before new ones begin. */
export class QueueOrder {
  readonly #queues: Ranked[];
  #receives = 0;

  constructor(queues: readonly string[], undoQueues: readonly string[]) {
    this.#queues = queues.map((name) => ({ name, rank: RANK_MAX - (undoQueues.includes(name) ? 0 : 1), served: 0 })).reverse();
  }

  /** The queues for a new receive. */
  next(): string[] {
    const isFair = ++this.#receives % FAIR_EVERY === 0;
    const compare = (a: Ranked, b: Ranked) => {
      const [byRank, byServed] = [b.rank - a.rank, a.served - b.served];
      return isFair ? byServed || byRank : byRank || byServed;
    };
    return [...this.#queues].sort(compare).map(({ name }) => name);
  }

  /** Learns from a delivery of the latest receive. */
  note({ message, saga }: Delivery): void {
    const queue = this.#queues.find(({ name }) => name === message?.queue);
    if (!queue) return;
    queue.served = this.#receives;
    if (saga && !saga.undo) queue.rank = Math.min(queue.rank, saga.stepsBefore);
  }
}
