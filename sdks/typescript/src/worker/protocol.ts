// What a worker's two halves tell each other. Handlers run on the program's event loop. Receives, extensions and settlements run
// in the keeper, on a thread of their own, so that a handler that blocks the loop loses no lease.

import type { MessagePort } from "node:worker_threads";

import type { Task } from "./task.js";
import type { Failure, Verdict } from "./verdict.js";

/** Starts a keeper in the thread. Everything else goes over its port. */
export interface Start {
  port: MessagePort;
  queues: string[];
  concurrency: number;
  leaseMs: number | undefined;
  drainMs: number;
  name: string;
}

/** A received message. */
export interface Delivered {
  /** Identifies the delivery between the two halves. */
  serial: number;
  hasDependency: boolean;
  enqueuedAtMs: number;
  task: Omit<Task, "signal" | "remainingMs" | "enqueuedAt">;
}

export type ToKeeper =
  /** These handlers have returned. */
  | { type: "returned"; verdicts: [serial: number, verdict: Verdict][] }
  /** Settle with this failure, unless the handler returns in time. */
  | { type: "limit"; serial: number; ms: number; failure: Failure }
  | { type: "stop" };

export type FromKeeper =
  | { type: "delivered"; batch: Delivered[] }
  /** These handlers are to stop. */
  | { type: "interrupt"; serials: number[]; why: string }
  | { type: "warning"; text: string }
  /** The last message. It has a refusal if that ended the worker. */
  | { type: "ended"; refusal?: { message: string; reason: string; metadata: Readonly<Record<string, string>> } };
