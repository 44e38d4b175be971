// Which saga a record belongs to.
//
// Once a saga's retention is over, its id can start another one, while the inbox still has the records of the first. So each step has
// an owner record, which tells those sagas apart by their start. The first keeps the plain keys, and each later one gets its own.

import type { SagaTimes } from "../worker/protocol.js";
import { type SagaStep, TaskError } from "../worker/task.js";
import { keyOf } from "./call.js";
import type { StepRecord, Store, Transition } from "./record.js";

/** How far the inbox's clock may be behind the cluster's. It matters only for records without an owner. */
const SKEW_MS = 3_600_000;
const REUSED =
  "expected the input of the earlier saga with this id, which this one may repeat, but it has another; " +
  "if it is a new saga, start it with another id";

/** All times are whole milliseconds since 1970. */
interface Owner {
  /** The start of the saga that has the plain keys; 0: one whose records were stored without an owner. */
  first: number;
  /** The start of the newest saga with this id. */
  latest: number;
  /** When this record was created, on the inbox's clock. */
  created: number;
  /** Of the newest saga's input. */
  checksum: number;
}

interface Entered extends Owner {
  /** The start that the saga's records go by: its own, or that of the saga which it repeats. */
  origin: number;
  /** Whether it may be a repeat with a changed input, or a new saga. */
  isAmbiguous: boolean;
}

/** Changes the record of this saga's step. `origin` is the start in its keys, unless they are plain. */
export async function changeOwn<T>(
  store: Store,
  saga: SagaStep,
  times: SagaTimes,
  transition: Transition<T>,
): Promise<{ told: T; origin?: number }> {
  const { startedAt, repeatsSince } = times;
  const plainKey = keyOf(saga, "do");
  for (let isTaken = false; ; isTaken = true) {
    const { first, created, origin, isAmbiguous } = await store.change(
      keyOf(saga, "saga"),
      enter(Math.floor(startedAt), times, isTaken),
    );
    // The undo of a refused step has keys of its own, and leaves the earlier saga's record alone.
    if (isAmbiguous && !saga.undo) throw TaskError.permanent("SAGA_ID_REUSED", REUSED);
    if (origin !== first) return { told: await store.change(keyOf(saga, "do", origin), transition), origin };
    // A record that is older than its owner record, and than the saga itself, is that of an earlier saga.
    // One that has failed is as good as none, so this saga takes its place.
    const earliest = Math.min(created, (repeatsSince ?? startedAt) - SKEW_MS);
    const changed = await store.change<{ told: T } | undefined>(plainKey, (record, now) => {
      if (record && record.state.name !== "failed" && record.changedAt < earliest) return [record, undefined];
      const [next, told] = transition(record, now);
      return [next, { told }];
    });
    if (changed) return changed;
  }
}

/** Notes a saga in the owner record. */
function enter(started: number, times: SagaTimes, isTaken: boolean): Transition<Entered> {
  const { repeatsSince = Infinity, repeatsUntil = 0, inputChecksum: checksum = 0 } = times;
  return (record, now) => {
    const owner = ownerIn(record) ?? { first: started, latest: started, created: Math.floor(now), checksum };
    const mayRepeat = owner.latest !== started && repeatsSince <= owner.latest && owner.latest <= repeatsUntil;
    const isAmbiguous = mayRepeat && owner.checksum !== checksum;
    if (!mayRepeat && started > owner.latest) Object.assign(owner, { latest: started, checksum });
    if (isTaken) owner.first = 0;
    const result = Buffer.from(`${owner.first} ${owner.latest} ${owner.created} ${owner.checksum}`);
    return [
      { state: { name: "done", result }, epoch: 1, changedAt: now },
      { ...owner, origin: mayRepeat && !isAmbiguous ? owner.latest : started, isAmbiguous },
    ];
  };
}

function ownerIn(record: StepRecord | undefined): Owner | undefined {
  const numbers = record?.state.name === "done" && /^\d+( \d+){2,3}/.exec(Buffer.from(record.state.result).toString());
  if (!numbers) return undefined;
  const [first = 0, latest = 0, created = 0, checksum = 0] = numbers[0].split(" ").map(Number);
  return { first, latest, created, checksum };
}
