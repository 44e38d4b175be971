// What a worker's two halves tell each other. Handlers run on the program's event loop. Receives, extensions and settlements run
// in the keeper, on a thread of their own, so that a handler that blocks the loop loses no lease.

import type { MessagePort } from "node:worker_threads";

import type { Task, WorkerState } from "./task.js";
import type { Failure, Verdict } from "./verdict.js";

/** How long the last calls of a stop may take. */
export const FLUSH_MS = 5_000;

/** Starts a keeper in the thread. Everything else goes over its port. */
export interface Start {
  port: MessagePort;
  queues: string[];
  answersChecks: boolean;
  /** Whether handlers need connections of a pool. After each batch, the keeper then waits for a `room` message. */
  needsRoom: boolean;
  concurrency: number;
  maxOverdue: number;
  leaseMs: number | undefined;
  drainMs: number;
  name: string;
}

/** What the thread gets outside any keeper's port: a start, or the answer to its request for a token. */
export type ToThread = Start | { token: string } | { error: string };
export type FromThread =
  | { type: "warning"; text: string }
  | { type: "token"; isForced: boolean; refused: string | undefined }
  | { type: "accepted"; token: string | undefined };

/** Returns true only for the first claim of a delivery, so either its handler begins or the keeper releases it, never both. */
export function claim(claims: Int32Array, index: number): boolean {
  return Atomics.exchange(claims, index, 1) === 0;
}

/** What a message says about the past of its saga, with times in milliseconds. */
export interface SagaTimes {
  startedAt: number;
  /** Set for a start that was resent after a restore: it repeats a saga that started at this time or later. */
  repeatsSince?: number | undefined;
  /** The latest start of such a saga. */
  repeatsUntil?: number | undefined;
  inputChecksum?: number | undefined;
  /** How much time a test server has skipped. */
  skipped?: number | undefined;
  /** A migration has added this undo, or moved it here. Its step may have used another inbox, or none. */
  newUndo?: boolean | undefined;
  /** With `newUndo`: the step ended without an answer. Otherwise it is done. */
  stepUnknown?: boolean | undefined;
}

/** A received message. */
export interface Delivered {
  /** Identifies the delivery between the two halves. */
  serial: number;
  hasDependency: boolean;
  /** A limit counts its lease, which is therefore kept for as long as the handler runs. */
  isCounted: boolean;
  enqueuedAtMs: number;
  /** It differs from `enqueuedAtMs` once the message has been a dead letter. */
  firstEnqueuedAtMs: number;
  /** That of earlier attempts; empty if there is none. */
  progress: Uint8Array;
  /** The UUID of the outbox row that has sent it. */
  outboxRow?: string | undefined;
  /** It only asks what the inbox knows of its step. */
  isCheck?: boolean | undefined;
  sagaTimes?: SagaTimes | undefined;
  task: Omit<Task, "signal" | "remainingMs" | "enqueuedAt">;
}

/** Settle with this failure, unless the handler returns within `ms`. */
export type Limit = [serial: number, ms: number, failure: Failure];

export type ToKeeper =
  /** These handlers have returned. */
  | { type: "returned"; verdicts: [serial: number, verdict: Verdict][] }
  /** These handlers are about to begin. */
  | { type: "limits"; limits: Limit[] }
  /** A handler has reported this. */
  | { type: "progress"; serial: number; progress: Uint8Array }
  /** The pool has connections for `room` more messages. That is stale if the keeper has delivered more than `batches` by now. */
  | { type: "room"; room: number; batches: number }
  /** The answer to a ping: the event loop runs. */
  | { type: "pong" }
  /** A test server begins or ends to skip time. */
  | { type: "skipping"; isSkipping: boolean }
  /** Settle the leases that have outlived the worker, without their handlers. */
  | { type: "abandon" }
  | { type: "stop" };

export type FromKeeper =
  | { type: "delivered"; batch: Delivered[]; claims: Int32Array }
  | { type: "ping" }
  /** The first receive, which is for all its queues, is being sent on an open connection. */
  | { type: "receiving" }
  | { type: "state"; state: WorkerState }
  /** These handlers are to stop. */
  | { type: "interrupt"; serials: number[]; why: string }
  | { type: "warning"; text: string }
  /**
   * It says so if a refusal or hung handlers have ended the worker. With `keepsLeases`, the keeper goes on for the handlers that
   * still run, until either half closes the port.
   */
  | {
      type: "ended";
      isHung: boolean;
      keepsLeases: boolean;
      /** Becomes 1 once those leases are settled. */
      done: Int32Array;
      refusal?: { message: string; reason: string; metadata: Readonly<Record<string, string>> };
    };
