// Which saga a record belongs to.
//
// Once a saga's retention is over, its id can start another one, while the inbox still has the records of the first. So each step has
// an owner record, which tells those sagas apart by their start. The first keeps the plain keys, and each later one gets its own.

import type { SagaTimes } from "../worker/protocol.js";
import type { SagaStep } from "../worker/task.js";
import { keyOf } from "./call.js";
import type { StepRecord, Store, Transition } from "./record.js";

/** How far the inbox's clock may be behind the cluster's. It matters only for records without an owner. */
const SKEW_MS = 3_600_000;

/** All times are whole milliseconds since 1970. */
interface Owner {
  /** The start of the saga that has the plain keys; 0: one that an SDK before 0.4.0 has served. */
  first: number;
  /** The start of the newest saga with this id. */
  latest: number;
  /** When this record was created, on the inbox's clock. */
  created: number;
}

/** Changes the record of this saga's step. `origin` is the start in its keys, unless they are plain. */
export async function changeOwn<T>(
  store: Store,
  saga: SagaStep,
  { startedAt, repeatsSince }: SagaTimes,
  transition: Transition<T>,
): Promise<{ told: T; origin?: number }> {
  const plainKey = keyOf(saga, "do");
  if (startedAt === undefined) return { told: await store.change(plainKey, transition) };
  for (let isTaken = false; ; isTaken = true) {
    const { first, created, origin } = await store.change(
      keyOf(saga, "saga"),
      enter(Math.floor(startedAt), repeatsSince, isTaken),
    );
    if (origin !== first) return { told: await store.change(keyOf(saga, "do", origin), transition), origin };
    // A record that is older than its owner record, and than the saga itself, is that of an earlier saga.
    // One that has failed is as good as none, and older workers must find this saga's record there.
    const earliest = Math.min(created, (repeatsSince ?? startedAt) - SKEW_MS);
    const changed = await store.change<{ told: T } | undefined>(plainKey, (record, now) => {
      if (record && record.state.name !== "failed" && record.changedAt < earliest) return [record, undefined];
      const [next, told] = transition(record, now);
      return [next, { told }];
    });
    if (changed) return changed;
  }
}

/** Notes a saga. Its origin is the start that its records go by: its own, or that of the saga which it repeats. */
function enter(started: number, repeatsSince: number | undefined, isTaken: boolean): Transition<Owner & { origin: number }> {
  return (record, now) => {
    const known = ownerIn(record) ?? { first: started, latest: started, created: Math.floor(now) };
    const origin = repeatsSince !== undefined && known.latest >= repeatsSince ? known.latest : started;
    const owner = { first: isTaken ? 0 : known.first, latest: Math.max(known.latest, origin), created: known.created };
    const result = Buffer.from(`${owner.first} ${owner.latest} ${owner.created}`);
    return [
      { state: { name: "done", result }, epoch: 1, changedAt: now },
      { ...owner, origin },
    ];
  };
}

function ownerIn(record: StepRecord | undefined): Owner | undefined {
  const numbers = record?.state.name === "done" && /^(\d+) (\d+) (\d+)/.exec(Buffer.from(record.state.result).toString());
  return numbers ? { first: Number(numbers[1]), latest: Number(numbers[2]), created: Number(numbers[3]) } : undefined;
}
