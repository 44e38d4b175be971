// What an inbox knows of one step, and what follows from it. The SDKs of all languages share these transitions.

import { DAY_MS } from "../time.js";

/** How long an inbox keeps the records of sagas: a month longer than the longest deadline. */
export const LONGEST_KEPT_MS = 400 * DAY_MS;

export type State =
  /** A call began, and may have had an effect. `repeated`: an earlier one had begun too, and did not end. */
  | { name: "begun"; repeated: boolean }
  /** The call certainly had no effect. */
  | { name: "failed" }
  | { name: "done"; result: Uint8Array }
  /** Calls have been refused since then. Without a result, the call may have had no effect. */
  | { name: "undoing"; since: number; result: Uint8Array | undefined }
  | { name: "undone" };

/** Times are milliseconds since 1970, on the inbox's clock. */
export interface StepRecord {
  state: State;
  /** How many attempts have begun, calls and undos together. */
  epoch: number;
  changedAt: number;
}

/** Gives the next record, and what the participant is to know. */
export type Transition<T> = (record: StepRecord | undefined, now: number) => [StepRecord, T];

/** Keeps one record for each step. */
export interface Store {
  /** Replaces a record in one atomic step. It rejects with a `TaskError`. */
  change<T>(key: string, transition: Transition<T>): Promise<T>;
}

export type Begun = { is: "call"; epoch: number } | { is: "before"; result: Uint8Array } | { is: "undone" };

export type ToUndo =
  { is: "nothing" } | { is: "call"; epoch: number; result: Uint8Array } | { is: "inDoubt"; epoch: number; refusedForMs: number };

function nextEpoch(record: StepRecord | undefined, receiveCount: number): number {
  return Math.max((record?.epoch ?? 0) + 1, receiveCount);
}

/** A worker wants to make the call. */
export function begin(receiveCount: number): Transition<Begun> {
  return (record, now) => {
    if (record?.state.name === "done") return [record, { is: "before", result: record.state.result }];
    if (record?.state.name === "undoing" || record?.state.name === "undone") return [record, { is: "undone" }];
    const epoch = nextEpoch(record, receiveCount);
    const state: State = { name: "begun", repeated: record?.state.name === "begun" };
    return [
      { state, epoch, changedAt: now },
      { is: "call", epoch },
    ];
  };
}

/** A call took effect. Gives the result of the first call that ended; `undefined` if the undo has begun. */
export function succeed(result: Uint8Array): Transition<Uint8Array | undefined> {
  return (record, now) => {
    switch (record?.state.name) {
      case undefined:
      case "begun":
      case "failed":
        return [{ state: { name: "done", result }, epoch: record?.epoch ?? 1, changedAt: now }, result];
      case "done":
        return [record, record.state.result];
      case "undoing":
        // Now it is known that there is something to undo.
        return [record.state.result ? record : { ...record, state: { ...record.state, result }, changedAt: now }, undefined];
      case "undone":
        return [record, undefined];
    }
  };
}

/** The call with this epoch certainly had no effect. An earlier one may have had one all the same. */
export function fail(epoch: number): Transition<undefined> {
  return (record, now) => {
    const isOnlyCall = record?.state.name === "begun" && !record.state.repeated && record.epoch === epoch;
    return [!record || isOnlyCall ? { state: { name: "failed" }, epoch, changedAt: now } : record, undefined];
  };
}

/** The record that an undo goes by. That of a saga which started long ago may have been pruned, so none is no proof there. */
export function orPruned(record: StepRecord | undefined, startedAt: number, now: number): StepRecord | undefined {
  const isOld = now - startedAt > LONGEST_KEPT_MS;
  return record ?? (isOld ? { state: { name: "begun", repeated: true }, epoch: 0, changedAt: now } : undefined);
}

/** The record that an undo goes by if its step may have used another inbox. One that is missing or has failed is no proof then. */
export function orAssumed(record: StepRecord | undefined, assumed: State | undefined, now: number): StepRecord | undefined {
  const isNoProof = !record || record.state.name === "failed";
  return assumed && isNoProof ? { state: assumed, epoch: record?.epoch ?? 0, changedAt: now } : record;
}

/** A worker wants to undo the step. If there is nothing to undo, a late call must still find the record. */
export function beginUndo(receiveCount: number): Transition<ToUndo> {
  return (record, now) => {
    const epoch = nextEpoch(record, receiveCount);
    const state = record?.state;
    if (!state || state.name === "failed" || state.name === "undone") {
      return [{ state: { name: "undone" }, epoch, changedAt: now }, { is: "nothing" }];
    }
    const since = state.name === "undoing" ? state.since : now;
    const result = state.name === "begun" ? undefined : state.result;
    return [
      { state: { name: "undoing", since, result }, epoch, changedAt: now },
      result ? { is: "call", epoch, result } : { is: "inDoubt", epoch, refusedForMs: Math.max(now - since, 0) },
    ];
  };
}

/** Reads the state for a check. An inbox must store some record, so a missing one becomes `failed`, which means the same. */
export const check: Transition<State["name"]> = (record, now) =>
  record ? [record, record.state.name] : [{ state: { name: "failed" }, epoch: 0, changedAt: now }, "failed"];

/** Whether there is still something to undo. It changes nothing, but locks the record. */
export const isUndoing: Transition<boolean> = (record, now) => [
  record ?? { state: { name: "undone" }, epoch: 1, changedAt: now },
  record?.state.name === "undoing",
];

/** There is nothing more to undo. */
export const endUndo: Transition<undefined> = (record, now) => [
  { state: { name: "undone" }, epoch: record?.epoch ?? 1, changedAt: now },
  undefined,
];
