import type { NewMessage, Sent } from "./queue.js";
import type { CancelOptions, SignalOptions, Started, StartOptions } from "./saga.js";
import type { EventOptions, Published } from "./topic.js";

/** Changes that take effect together, or not at all. Sagas are started, signalled and cancelled first, in that order. */
export interface Commit {
  /** Messages to send. */
  enqueue?: readonly (NewMessage & { queue: string })[] | undefined;
  /** Events to publish. */
  publish?: readonly (EventOptions & { topic: string; body: unknown })[] | undefined;
  /** Sagas to start. */
  start?: readonly (StartOptions & { definition: string; id: string; input: unknown })[] | undefined;
  /** Steps to end. */
  signal?: readonly (SignalOptions & { definition: string; id: string; step: string })[] | undefined;
  /** Sagas to cancel. */
  cancel?: readonly (CancelOptions & { definition: string; id: string })[] | undefined;
}

/** The results of a commit, in the order of its parts. */
export interface Committed {
  /** One for each message. */
  readonly enqueued: readonly Sent[];
  /** One for each event. */
  readonly published: readonly Published[];
  /** One for each start. */
  readonly started: readonly Started[];
}

/** A handler's output together with a commit. Make it with {@link withCommit}. */
export class WithCommit {
  /** The handler's output. */
  readonly output: unknown;
  /** What takes effect together with the ack. */
  readonly commit: Commit;

  /** @internal */
  constructor(commit: Commit, output: unknown) {
    this.commit = commit;
    this.output = output;
  }
}

/** @internal Takes apart what a handler has returned. It may come from another copy of this package, even a minified one. */
export function partsOf(returned: unknown): { output: unknown; commit: Commit | undefined } {
  if (returned instanceof WithCommit) return returned;
  const isInstance =
    typeof returned === "object" && returned !== null && Object.getPrototypeOf(Object.getPrototypeOf(returned) ?? {}) !== null;
  const isCopy = isInstance && "commit" in returned && Object.keys(returned).sort().join() === "commit,output";
  return isCopy && typeof returned.commit === "object" ? (returned as WithCommit) : { output: returned, commit: undefined };
}

/** Return this from a handler to make changes in one atomic step with the ack. */
export function withCommit(commit: Commit, output?: unknown): WithCommit {
  return new WithCommit(commit, output);
}
