// The JSON of the driver protocol, and its translation to the SDK's values.

import { writeSync } from "node:fs";

import { ROOT_CONTEXT, trace, type Context } from "@opentelemetry/api";
import {
  ClientError,
  type Commit,
  type EventOptions,
  type MessageRef,
  type NewMessage,
  type StartOptions,
} from "@ticketrail/client";

type Headers = Record<string, string>;

interface Payload {
  body?: unknown;
  pad?: number;
}

interface Message extends Payload {
  delay_ms?: number;
  group?: string;
  dedup_id?: string | null;
  priority?: number;
  max_attempts?: number;
  headers?: Headers;
}

interface Event extends Payload {
  type: string;
  id?: string;
  aggregate_id?: string;
}

interface Changes {
  enqueue?: { queue: string; message: Message }[];
  publish?: { topic: string; event: Event }[];
  start?: { definition: string; id: string; input: unknown }[];
}

export interface Postgres {
  host: string;
  port: number;
  user: string;
  database: string;
}

/** The calls that can be direct, or go through the outbox. */
export type Change = { traceparent?: string } & (
  | { do: "send"; queue: string; message: Message }
  | { do: "publish"; topic: string; event: Event }
  | { do: "start"; definition: string; id: string; input: unknown; headers?: Headers; priority?: number; deadline_ms?: number }
  | { do: "signal"; definition: string; id: string; step: string; output?: unknown }
  | { do: "cancel"; definition: string; id: string; reason: string }
);

/** The calls that can be made together. */
export type Write = Extract<Change, { do: "send" | "publish" | "start" }> & { cancel_ms?: number | null };

export type ScheduleCommand = { do: "schedule"; name: string } & (
  | { verb: "put"; expression: string; time_zone: string; queue: string; body: unknown }
  | { verb: "get" | "list" | "pause" | "resume" | "trigger" | "delete" }
);

type OnMessage = { queue: string } & ({ id: string } | { dedup_id: string });

export type Command = { traceparent?: string } & (
  | {
      do: "connect";
      addresses: string[];
      namespace: string;
      token?: string | null;
      token_function?: string;
      token_provider?: string;
      ca_file?: string | null;
      timeout_ms?: number;
      hooks?: boolean;
    }
  | Change
  | ScheduleCommand
  | { do: "install"; postgres: Postgres }
  | { do: "outbox"; postgres: Postgres; calls: Change[]; end: "commit" | "rollback" | "closed" | "raw_rollback" }
  | { do: "failure"; definition: string; id: string }
  | { do: "counts"; queue: string }
  | ({ do: "result"; timeout_ms: number } & OnMessage)
  | ({ do: "cancel_message" } & OnMessage)
  | ({ do: "reschedule"; delay_ms: number } & OnMessage)
  | { do: "send_from_child"; queue: string; message: Message }
  | { do: "send_many"; queue: string; messages: Message[]; times?: number }
  | { do: "together"; calls: Write[]; times?: number }
  | ({ do: "commit" } & Changes)
  | { do: "wait"; definition: string; id: string; timeout_ms: number }
  | { do: "wait_many"; definition: string; id: string; count: number }
  | { do: "send_lossy"; queue: string }
  | { do: "state" }
  | {
      do: "work";
      queue: string;
      concurrency?: number;
      lease_ms?: number;
      drain_ms?: number;
      timeout_ms?: number;
      empty?: boolean;
      postgres?: Postgres;
    }
  | {
      do: "participate";
      steps: string[];
      undos: string[];
      postgres?: Postgres;
      in_transaction?: boolean;
      ask?: boolean;
      lease_ms?: number;
      timeout_ms?: number;
    }
);

export interface Script {
  gate?: string;
  waits?: "politely" | "stubbornly" | "blocking";
  then?:
    | "return"
    | "throw"
    | "panic"
    | "retry"
    | "permanent"
    | "no_effect"
    | "unavailable"
    | "future"
    | "lazy"
    | "unencodable"
    | "bare_commit"
    | "returned_error"
    | "wrapped"
    | "grouped"
    | "caused"
    | "exit";
  sql?: string;
  direct?: string;
  progress?: unknown;
  output?: unknown;
  commit?: Changes;
  code?: string;
  text?: string;
  delay_ms?: number;
}

export interface Input {
  key: string;
  attempts?: Script[];
  undo_attempts?: Script[];
}

export function messageOf({ body, delay_ms, group, dedup_id, priority, max_attempts, headers }: Message): NewMessage {
  return { body, delayMs: delay_ms, group, dedupId: dedup_id ?? undefined, priority, maxAttempts: max_attempts, headers };
}

export function sentOf({ id, duplicate }: { id: string; duplicate: boolean }): object {
  return { id, duplicate };
}

export function startOf({ headers, priority, deadline_ms }: Extract<Change, { do: "start" }>): StartOptions {
  return { headers, priority, deadline: deadline_ms === undefined ? undefined : new Date(deadline_ms) };
}

export function refOf(command: OnMessage): MessageRef {
  return "id" in command ? { id: command.id } : { dedupId: command.dedup_id };
}

export function contextOf({ traceparent }: Command): Context {
  if (traceparent === undefined) return ROOT_CONTEXT;
  const [, traceId = "", spanId = "", flags = ""] = traceparent.split("-");
  return trace.setSpanContext(ROOT_CONTEXT, { traceId, spanId, traceFlags: parseInt(flags, 16) });
}

export function eventOf({ type, id, aggregate_id }: Event): EventOptions {
  return { type, id, aggregateId: aggregate_id };
}

export function bodyOf({ body, pad }: Payload): unknown {
  return pad === undefined ? body : "x".repeat(pad);
}

export function commitOf({ enqueue, publish, start }: Changes): Commit {
  return {
    enqueue: enqueue?.map(({ queue, message }) => ({ queue, ...messageOf(message), body: bodyOf(message) })),
    publish: publish?.map(({ topic, event }) => ({ topic, body: bodyOf(event), ...eventOf(event) })),
    start,
  };
}

export function errorOf(error: unknown): object {
  const { kind, reason } = error instanceof ClientError ? error : { kind: "other", reason: "" };
  return { kind, reason, text: String(error) };
}

/** Writes a line before it returns: a handler may block the event loop next. */
export function print(line: object): void {
  let bytes = Buffer.from(`${JSON.stringify(line)}\n`);
  while (bytes.length > 0) {
    try {
      bytes = bytes.subarray(writeSync(1, bytes));
    } catch (error) {
      // Node.js makes a pipe non-blocking when it starts a thread.
      if ((error as NodeJS.ErrnoException).code !== "EAGAIN") throw error;
      block(1);
    }
  }
}

export function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}
