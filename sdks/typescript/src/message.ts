// The calls about one message.

import { create } from "@bufbuild/protobuf";

import { decodeOutput, type Format } from "./body.js";
import { ConfigError } from "./errors.js";
import { distinct } from "./id.js";
import { pollUntil } from "./poll.js";
import { callOptions, unreadable } from "./requests.js";
import type { Rpc } from "./rpc/rpc.js";
import { itemRefusal } from "./rpc/status.js";
import type { CallOptions } from "./settings.js";
import { DELAY_MAX_MS, inRange, toDuration } from "./time.js";
import * as wire from "./wire.js";

/** Names a message: by its id, which finds it in any queue, or by the dedup id with which it was sent to this queue. */
export type MessageRef = { readonly id: string } | { readonly dedupId: string };

/** How a message has ended: with the output of its ack, or as a dead letter with its last failure, if it had one. */
export type MessageResult<T = unknown> =
  | { readonly state: "acked"; readonly output: T | undefined }
  | { readonly state: "deadLettered"; readonly code: string; readonly text: string };

/** The options of a wait for a message's result. */
export interface ResultOptions<T = unknown> {
  /** How long to wait; it may be `Infinity`. Default 60 s. */
  timeoutMs?: number | undefined;
  /** Cancels the wait, but not the message. */
  signal?: AbortSignal | undefined;
  /** How the output is decoded. Default: the client's codec, or `json`. */
  format?: Format<T> | undefined;
}

/** @internal */
export function waitForResult<T>(
  rpc: Rpc,
  queue: string,
  message: MessageRef,
  { timeoutMs = 60_000, signal, format }: ResultOptions<T>,
): Promise<MessageResult<T> | undefined> {
  const { which } = refOf(queue, message);
  const named = which.case === "dedup" ? { queue, dedupId: which.value.dedupId } : { messageId: which.value };
  const request = (left: number) => ({ namespace: rpc.settings.namespace, ...named, wait: left ? toDuration(left) : undefined });
  const read = ({ outcome, message: info }: wire.GetResponse): MessageResult<T> | undefined => {
    if (outcome) return { state: "acked", output: decodeOutput(outcome.output, format, rpc.codec) as T | undefined };
    if (!info?.message) throw unreadable("a message or its outcome");
    const { code = "", text = "" } = info.history.at(-1) ?? {};
    return info.message.deadLetter && { state: "deadLettered", code, text };
  };
  return pollUntil(timeoutMs, (waitMs) =>
    rpc.call({ method: wire.QueueService.method.get, request, read }, { ...callOptions({ signal }), waitMs }),
  );
}

/** @internal */
export function cancelMessage(rpc: Rpc, queue: string, message: MessageRef, options: CallOptions): Promise<boolean> {
  const request = { namespace: rpc.settings.namespace, messages: [refOf(queue, message)] };
  const read = ({ results: [result] }: wire.CancelResponse) => {
    if (result?.outcome.case === "error") throw itemRefusal(result.outcome.value);
    if (result?.outcome.case === undefined) throw unreadable("the result of the cancel");
    return result.outcome.case === "cancelled";
  };
  return rpc.write(wire.QueueService.method.cancel, request, read, callOptions(options));
}

/** @internal */
export function rescheduleMessage(
  rpc: Rpc,
  queue: string,
  message: MessageRef,
  delayMs: number,
  options: CallOptions,
): Promise<void> {
  const delay = toDuration(inRange("delayMs", delayMs, 0, DELAY_MAX_MS));
  if (!delay) throw new ConfigError("expected a delay for the reschedule, but got none");
  const reschedules = [{ message: refOf(queue, message), available: { case: "delay" as const, value: delay } }];
  const read = ({ results: [result] }: wire.RescheduleResponse) => {
    if (result?.outcome.case === "error") throw itemRefusal(result.outcome.value);
    if (result?.outcome.case !== "rescheduled") throw unreadable("the result of the reschedule");
  };
  return rpc.write(
    wire.QueueService.method.reschedule,
    { namespace: rpc.settings.namespace, reschedules },
    read,
    callOptions(options),
  );
}

function refOf(queue: string, message: MessageRef): wire.MessageRef {
  const { id, dedupId } = message as { id?: string; dedupId?: string };
  if (id && !dedupId) return create(wire.MessageRefSchema, { which: { case: "messageId", value: id } });
  if (dedupId && !id)
    return create(wire.MessageRefSchema, { which: { case: "dedup", value: { queue, dedupId: distinct("dedupId", dedupId) } } });
  throw new ConfigError(`expected either { id } or { dedupId } for a message, but got ${JSON.stringify(message)}`);
}
