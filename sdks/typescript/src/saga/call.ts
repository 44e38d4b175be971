import { decodeOutput, type Codec, type Format } from "../body.js";
import { textOf } from "../errors.js";
import { TaskError, type SagaKey, type SagaStep, type Task } from "../worker/task.js";

/** One attempt to carry out a step of a saga, or to undo it. */
export interface Call {
  /** The saga. */
  readonly saga: SagaKey;
  /** The name of the step. */
  readonly step: string;
  /** The index of the item, in an inner step of an `each`. The handler then gets the item instead of the saga's input. */
  readonly itemIndex: number | undefined;
  /** Whether the step is to be undone. */
  readonly undo: boolean;
  /**
   * The same for each attempt, and different for a step and its undo. Pass it to the other side, so that it recognises repeats.
   */
  readonly idempotencyKey: string;
  /** In an undo: the idempotency key of the call that is undone. In a step: its own. */
  readonly forwardKey: string;
  /** In an undo: whether the call may have had no effect. Then look for one under `forwardKey`, and undo what you find. */
  readonly inDoubt: boolean;
  /** Grows with each attempt of the step and of its undo. Pass it to your own database as a fencing token. */
  readonly epoch: number;
  /** The message and its counters. */
  readonly task: Task;
  /** Aborted when the handler should stop. Pass it to each call that you make: a step must have no effect after its timeout. */
  readonly signal: AbortSignal;
  /** The time until the participant's timeout. */
  remainingMs(): number;
  /** The decoded output of an earlier step; `undefined` if it has none. */
  output<T = unknown>(step: string, format?: Format<T>): T | undefined;
  /** In an undo: the decoded output of the call that is undone; `undefined` if it has none, or did not end. */
  ownOutput<T = unknown>(format?: Format<T>): T | undefined;
}

/** @internal What the inbox adds to a call. */
export interface Attempt {
  epoch: number;
  inDoubt?: boolean | undefined;
  ownOutput?: Uint8Array | undefined;
  /** The start in the keys of a saga whose id an earlier one has had. */
  origin?: number | undefined;
}

/** @internal The key of a step, its undo or its owner. Both directions must agree on them, so none is taken from the message. */
export function keyOf(
  { namespace, definition, step, id }: Omit<SagaStep, "idempotencyKey">,
  kind: "do" | "undo" | "saga",
  origin?: number,
): string {
  return `${namespace}|${definition}|${step}|${kind}${origin === undefined ? "" : `@${origin}`}|${id}`;
}

/** @internal */
export function callOf(task: Task, saga: SagaStep, { epoch, inDoubt = false, ownOutput, origin }: Attempt, codec?: Codec): Call {
  const { namespace, definition, id, step, undo, outputs } = saga;
  const index = /\[(\d+)\]$/.exec(step)?.[1];
  const decode = <T>(of: string, output: Uint8Array | undefined, format?: Format<T>) => {
    try {
      return decodeOutput(output, format, codec) as T | undefined;
    } catch (cause) {
      // Not a permanent failure: the handler may have had an effect by now.
      throw TaskError.retry("DECODE", `expected the output of ${of} as ${format ?? "json"}, but ${textOf(cause)}`, { cause });
    }
  };
  const call: Omit<Call, "signal"> = {
    saga: { namespace, definition, id },
    step,
    itemIndex: index === undefined ? undefined : Number(index),
    undo,
    idempotencyKey: keyOf(saga, undo ? "undo" : "do", origin),
    forwardKey: keyOf(saga, "do", origin),
    inDoubt,
    epoch,
    task,
    remainingMs: () => task.remainingMs(),
    output: (of, format) => decode(of, outputs.get(of), format),
    ownOutput: (format) => decode(step, ownOutput, format),
  };
  return Object.defineProperty(call, "signal", SIGNAL) as Call;
}

/** A signal is costly, and most handlers never look at theirs. One getter for all calls lets them share a hidden class. */
const SIGNAL: PropertyDescriptor = {
  get(this: Call) {
    return this.task.signal;
  },
  enumerable: true,
  configurable: true,
};
