// From the public API's values to the wire, and back.

import { create, type MessageInitShape } from "@bufbuild/protobuf";

import { encode, encodeOutput, type Codec } from "./body.js";
import type { Commit } from "./commit.js";
import { ConfigError, UnknownError, type RefusedError } from "./errors.js";
import { distinct, optionalId } from "./id.js";
import type { First, MessageOptions, Sent } from "./queue.js";
import type { Options } from "./rpc/rpc.js";
import { itemRefusal } from "./rpc/status.js";
import type { Cancelled, CancelOptions, SagaPhase, SignalOptions, Started, StartOptions } from "./saga.js";
import type { CallOptions } from "./settings.js";
import { DAY_MS, DELAY_MAX_MS, inRange, toDuration, toTimestamp, wholeInRange } from "./time.js";
import type { EventOptions, Published } from "./topic.js";
import { withSpan } from "./trace.js";
import * as wire from "./wire.js";
import { cut, CODE_MAX, TEXT_MAX } from "./worker/verdict.js";

interface Key {
  namespace: string;
  definition: string;
  id: string;
}

export function callOptions({ signal, timeoutMs }: CallOptions): Options {
  return { signal, timeoutMs, headers: withSpan() };
}

export function newMessage(body: unknown, options: MessageOptions, codec: Codec | undefined): wire.NewMessage {
  return create(wire.NewMessageSchema, {
    ...encode(body, options.contentType, codec),
    type: options.type,
    tags: tagsOf(options),
    headers: present(options.headers),
    available: availableOf(options),
    group: optionalId("group", options.group),
    priority: wholeInRange("priority", options.priority, 0, 9),
    dedupId: optionalId("dedupId", options.dedupId),
    ttl: toDuration(inRange("ttlMs", options.ttlMs, 1, DELAY_MAX_MS)),
    retry: retryPolicy(options),
  });
}

function availableOf({ delayMs, availableAt }: MessageOptions): MessageInitShape<typeof wire.NewMessageSchema>["available"] {
  const delay = toDuration(inRange("delayMs", delayMs, 0, DELAY_MAX_MS));
  const time = toTimestamp("availableAt", availableAt);
  if (delay && time) throw new ConfigError("expected either delayMs or availableAt, but got both");
  if (delay) return { case: "delay", value: delay };
  return time && { case: "availableAt", value: time };
}

/** Any other value would be sent as the text "undefined" or "null". */
function isPresent(value: unknown): boolean {
  return value !== undefined && value !== null;
}

function present(texts: Readonly<Record<string, string>> | undefined): Record<string, string> {
  return texts ? Object.fromEntries(Object.entries(texts).filter(([, text]) => isPresent(text))) : {};
}

/** A tag may be a message's key, and all plain objects would be the same one. */
function tagsOf(options: Pick<MessageOptions, "tags">): Record<string, string> {
  const tags = present(options.tags);
  for (const [name, value] of Object.entries(tags)) if (typeof value === "object") distinct(`the tag ${name}`, value);
  return tags;
}

export function searchKeysOf({ searchKeys }: Pick<StartOptions, "searchKeys">): string[] {
  return [...(searchKeys ?? [])].filter(isPresent);
}

function retryPolicy({ maxAttempts, backoffBaseMs, backoffCapMs }: MessageOptions): wire.RetryPolicy | undefined {
  if ((maxAttempts ?? backoffBaseMs ?? backoffCapMs) === undefined) return undefined;
  return create(wire.RetryPolicySchema, {
    maxAttempts: wholeInRange("maxAttempts", maxAttempts, 0, 100),
    backoffBase: toDuration(inRange("backoffBaseMs", backoffBaseMs, 1, DAY_MS)),
    backoffCap: toDuration(inRange("backoffCapMs", backoffCapMs, backoffBaseMs ?? 1, DAY_MS)),
  });
}

export function newEvent(body: unknown, options: EventOptions, codec: Codec | undefined): wire.NewEvent {
  return create(wire.NewEventSchema, {
    ...encode(body, options.contentType, codec),
    type: options.type,
    tags: tagsOf(options),
    headers: present(options.headers),
    eventId: optionalId("id", options.id),
    aggregateId: optionalId("aggregateId", options.aggregateId),
    version: BigInt(wholeInRange("version", options.version, 0, Number.MAX_SAFE_INTEGER) ?? 0),
  });
}

export function startRequest(saga: Key, input: unknown, options: StartOptions, codec: Codec | undefined): wire.StartSagaRequest {
  const { body, contentType } = encode(input, options.contentType, codec);
  return create(wire.StartSagaRequestSchema, {
    saga,
    input: body,
    contentType,
    searchKeys: searchKeysOf(options),
    deadline: toTimestamp("deadline", options.deadline),
    headers: present(options.headers),
    priority: wholeInRange("priority", options.priority, 0, 9),
  });
}

export function signalRequest(
  saga: Key,
  step: string,
  { output, failure }: SignalOptions,
  codec: Codec | undefined,
): wire.CompleteStepRequest {
  return create(wire.CompleteStepRequestSchema, {
    saga,
    step,
    outcome: failure
      ? { case: "failure", value: { code: cut(failure.code, CODE_MAX), text: cut(failure.text ?? "", TEXT_MAX) } }
      : { case: "output", value: encodeOutput(output, codec) },
  });
}

export function cancelRequest(saga: Key, { reason }: CancelOptions): wire.CancelSagaRequest {
  return create(wire.CancelSagaRequestSchema, { saga, reason });
}

export function commitRequest(namespace: string, commit: Commit, codec: Codec | undefined): wire.CommitRequest {
  const { enqueue = [], publish = [], start = [], signal = [], cancel = [] } = commit;
  const key = ({ definition, id }: Omit<Key, "namespace">) => ({ namespace, definition, id: distinct("id", id) });
  const changes: wire.SagaPart["change"][] = [
    ...start.map((part) => ({ case: "start" as const, value: startRequest(key(part), part.input, part, codec) })),
    ...signal.map((part) => ({ case: "complete" as const, value: signalRequest(key(part), part.step, part, codec) })),
    ...cancel.map((part) => ({ case: "cancel" as const, value: cancelRequest(key(part), part) })),
  ];
  return create(wire.CommitRequestSchema, {
    namespace,
    enqueue: enqueue.map((part) => ({ queue: part.queue, message: newMessage(part.body, part, codec) })),
    publish: publish.map((part) => ({ topic: part.topic, event: newEvent(part.body, part, codec) })),
    saga: changes.map((change) => ({ change })),
  });
}

/** Adds the headers of hooks and the current span to a message, an event or a start. Its own headers stay. */
export function addHeaders(part: { headers: Record<string, string> } | undefined, added: Readonly<Record<string, string>>): void {
  if (part) part.headers = withSpan({ ...present(added), ...part.headers });
}

/** The same for each part of a commit. */
export function addCommitHeaders({ enqueue, publish, saga }: wire.CommitRequest, added: Readonly<Record<string, string>>): void {
  for (const { message } of enqueue) addHeaders(message, added);
  for (const { event } of publish) addHeaders(event, added);
  for (const { change } of saga) if (change.case === "start") addHeaders(change.value, added);
}

export function countOf({ enqueue, publish, saga }: wire.CommitRequest): number {
  return enqueue.length + publish.length + saga.length;
}

/** The error for a reply that this version cannot read. The call may have taken effect. */
export function unreadable(expected: string): UnknownError {
  return new UnknownError(`expected ${expected} in the server's answer, but there is none; upgrade this client`);
}

export function sentOf(result: wire.EnqueueResult | undefined): Sent | RefusedError {
  if (result?.outcome.case === "error") return itemRefusal(result.outcome.value);
  if (result?.outcome.case !== "enqueued") throw unreadable("a result for each message");
  const { messageId: id, duplicate, first } = result.outcome.value;
  return first ? { id, duplicate, first: firstOf(first) } : { id, duplicate };
}

/** Both are in the order of their numbers on the wire. */
const FIRST_STATES = ["unknown", "delayed", "ready", "blocked", "leased", "acked", "deadLettered", "expired", "dropped"] as const;
const DEAD_LETTER_REASONS = ["", "attempts", "rejected", "expired", "group", "held"];

function firstOf(first: wire.FirstMessage): First {
  const state = FIRST_STATES[first.state] ?? "unknown";
  return {
    state,
    isDead: state === "deadLettered" || state === "expired" || state === "dropped",
    deadLetterQueue: first.deadLetterQueue,
    deadLetterReason: DEAD_LETTER_REASONS[first.deadLetterReason] ?? "",
  };
}

export function publishedOf(result: wire.PublishResult | undefined): Published | RefusedError {
  if (result?.outcome.case === "error") return itemRefusal(result.outcome.value);
  if (result?.outcome.case !== "published") throw unreadable("a result for each event");
  return { copies: result.outcome.value.copies, duplicate: result.outcome.value.duplicate };
}

export function startedOf({ alreadyStarted, phase }: wire.StartSagaResponse): Started {
  return { alreadyStarted, phase: phaseOf(phase) };
}

export function cancelledOf({ neverStarted, phase }: wire.CancelSagaResponse): Cancelled {
  return { neverStarted, phase: phaseOf(phase) };
}

export function orThrow<T>(result: T | RefusedError): T {
  if (result instanceof Error) throw result;
  return result;
}

const PHASES: Partial<Record<wire.SagaPhase, SagaPhase>> = {
  [wire.SagaPhase.RUNNING]: "running",
  [wire.SagaPhase.COMPENSATING]: "compensating",
  [wire.SagaPhase.COMPLETED]: "completed",
  [wire.SagaPhase.COMPENSATED]: "compensated",
};

export function phaseOf(phase: wire.SagaPhase): SagaPhase {
  return PHASES[phase] ?? "unknown";
}
