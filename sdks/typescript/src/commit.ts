import { ConfigError } from "./errors.js";
import { isThenable } from "./lazy.js";
import { CANCEL, checkOptions, EVENT, MESSAGE, SIGNAL, START } from "./options.js";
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

/** The same for each copy of this package. */
const WITH_OUTPUT = Symbol.for("ticketrail.withOutput");

/** An output that a hook puts in place of the handler's. Make it with {@link withOutput}. */
export interface WithOutput {
  /** The new output. */
  readonly output: unknown;
}

/** @internal */
export function isWithOutput(returned: unknown): returned is WithOutput {
  return typeof returned === "object" && returned !== null && Object.hasOwn(returned, WITH_OUTPUT);
}

/** @internal Takes apart what a handler has returned. It may come from another copy of this package, even a minified one. */
export function partsOf(returned: unknown): { output: unknown; commit: Commit | undefined } {
  if (returned instanceof WithCommit) return returned;
  if (isWithOutput(returned)) return { output: returned.output, commit: undefined };
  const isInstance =
    typeof returned === "object" && returned !== null && Object.getPrototypeOf(Object.getPrototypeOf(returned) ?? {}) !== null;
  const isCopy = isInstance && "commit" in returned && Object.keys(returned).sort().join() === "commit,output";
  return isCopy && typeof returned.commit === "object" ? (returned as WithCommit) : { output: returned, commit: undefined };
}

/** For each part of a commit: the fields that say where an entry goes, its other fields, and its options. */
const PARTS: Record<keyof Commit, [address: string[], fields: string[], options: readonly string[]]> = {
  enqueue: [["queue"], [], MESSAGE],
  publish: [["topic"], ["body"], EVENT],
  start: [["definition", "id"], ["input"], START],
  signal: [["definition", "id", "step"], [], SIGNAL],
  cancel: [["definition", "id"], [], CANCEL],
};

function hasTexts(value: unknown, names: string[]): boolean {
  return names.every((name) => typeof (value as Record<string, unknown> | null | undefined)?.[name] === "string");
}

/** @internal Whether a value has changes that are not in `withCommit`, or is a copy of what that function makes. */
export function isBareCommit(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  return hasChanges(value) || (Object.hasOwn(value, "output") && hasChanges((value as Partial<WithCommit>).commit));
}

/** Whether a value has a part of a commit, with a change in it. */
function hasChanges(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  return Object.entries(PARTS).some(([part, [address]]) => {
    const entries: unknown = Object.getOwnPropertyDescriptor(value, part)?.value;
    return Array.isArray(entries) && entries.some((entry) => hasTexts(entry, address) && isChange(entry));
  });
}

function isChange(value: unknown): boolean {
  const isMessage = (hasTexts(value, ["queue"]) || hasTexts(value, ["topic"])) && "body" in (value as object);
  return isMessage || hasTexts(value, ["definition", "id"]);
}

/** @internal Refuses a commit with an unknown part or option. */
export function checkCommit(commit: Commit): void {
  if (isThenable(commit)) throw new ConfigError("expected a commit, but got a promise; await it first");
  const parts = Object.keys(PARTS) as (keyof Commit)[];
  checkOptions("a commit", commit, parts);
  for (const part of parts) for (const entry of commit[part] ?? []) checkOptions(`a commit's ${part}`, entry, ...PARTS[part]);
}

/** Return this from a handler to make changes in one atomic step with the ack. */
export function withCommit(commit: Commit, output?: unknown): WithCommit {
  return new WithCommit(commit, output);
}

/** Return this from a hook to replace the handler's output. The handler's commit stays. */
export function withOutput(output: unknown): WithOutput {
  return Object.assign({ output }, { [WITH_OUTPUT]: true });
}
