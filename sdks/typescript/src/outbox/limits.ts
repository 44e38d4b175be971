// The server's limits, so that a change which exceeds one fails in the caller's transaction, and not in the relay. Numbers and
// durations were checked when the change was encoded.

import { RefusedError } from "../errors.js";
import { DELAY_MAX_MS, toDate } from "../time.js";
import type * as wire from "../wire.js";
import { OUTPUT_MAX, TEXT_MAX } from "../worker/verdict.js";

/** The default limit of a body, and the limit of an input. */
export const BODY_MAX = 1 << 20;
const HEADERS_MAX = 16 << 10;
const FIELD_MAX = 256;
const ID_MAX = 200;
const TAGS_MAX = 64;
const SEARCH_KEYS_MAX = 3;
const NAME = /^(?!\.)[\w./:-]{1,200}(?<!\.)$/;

/** Throws the refusal that a direct call would get. */
export function checkLimits({ enqueue, publish, saga }: wire.CommitRequest, bodyMax: number): void {
  for (const { queue, message } of enqueue) {
    checkName("queue", queue);
    if (message) checkContent(message, bodyMax, { group: message.group, dedup_id: message.dedupId });
    if (message?.available.case === "availableAt") checkAhead("available_at", toDate(message.available.value), -Infinity);
  }
  for (const { topic, event } of publish) {
    checkName("topic", topic);
    if (event) checkContent(event, bodyMax, { event_id: event.eventId, aggregate_id: event.aggregateId });
  }
  for (const { change } of saga) {
    const { definition = "", id = "" } = change.value?.saga ?? {};
    checkName("definition", definition);
    checkId("id", id, ID_MAX);
    if (change.case === "start") checkStart(change.value);
    if (change.case === "cancel") checkSize("reason", change.value.reason, TEXT_MAX);
    if (change.case === "complete") checkSignal(change.value);
  }
}

function checkContent(content: wire.NewMessage | wire.NewEvent, bodyMax: number, ids: Record<string, string>): void {
  const { body, contentType, type, tags, headers } = content;
  checkSize("body", body, bodyMax);
  checkSize("content_type", contentType, FIELD_MAX);
  checkSize("type", type, FIELD_MAX);
  for (const [field, id] of Object.entries(ids)) if (id !== "") checkId(field, id, FIELD_MAX);
  if (Object.keys(tags).length > TAGS_MAX || "" in tags) refuse("tags", `at most ${TAGS_MAX}, each with a key`);
  for (const text of Object.entries(tags).flat()) checkSize("tags", text, FIELD_MAX);
  checkHeaders(headers);
}

function checkStart({ input, contentType, searchKeys, headers, deadline }: wire.StartSagaRequest): void {
  checkSize("input", input, BODY_MAX);
  checkSize("content_type", contentType, FIELD_MAX);
  if (searchKeys.length > SEARCH_KEYS_MAX) refuse("search_keys", `at most ${SEARCH_KEYS_MAX}, but got ${searchKeys.length}`);
  for (const key of searchKeys) checkId("search_keys", key, FIELD_MAX);
  checkHeaders(headers);
  if (deadline) checkAhead("deadline", toDate(deadline), 1);
}

function checkAhead(field: string, time: Date, leastMs: number): void {
  const aheadMs = time.getTime() - Date.now();
  if (aheadMs < leastMs || aheadMs > DELAY_MAX_MS)
    refuse(field, `a time within the next 366 days, but got ${time.toISOString()}`);
}

function checkSignal({ step, outcome }: wire.CompleteStepRequest): void {
  if (step === "") refuse("step", "the name of a step, but it is empty");
  checkSize("step", step, FIELD_MAX);
  if (outcome.case === "output") checkSize("output", outcome.value, OUTPUT_MAX);
}

function checkHeaders(headers: Record<string, string>): void {
  if ("" in headers) refuse("headers", "a name for each, but one is empty");
  checkSize("headers", Object.entries(headers).flat().join(""), HEADERS_MAX);
}

function checkId(field: string, id: string, max: number): void {
  checkSize(field, id, max);
  if (!/^\P{Cc}+$/u.test(id)) refuse(field, `1 to ${max} bytes without control characters, but got ${JSON.stringify(id)}`);
}

function checkName(field: string, name: string): void {
  checkType(field, name);
  if (NAME.test(name)) return;
  refuse(field, `1 to 200 of A-Z a-z 0-9 . _ - / : with no dot at either end, but got ${JSON.stringify(name)}`);
}

function checkSize(field: string, value: string | Uint8Array, max: number): void {
  if (!ArrayBuffer.isView(value)) checkType(field, value);
  const size = Buffer.byteLength(value);
  if (size > max) refuse(field, `at most ${max} bytes, but got ${size}`);
}

function checkType(field: string, value: unknown): void {
  if (typeof value !== "string") refuse(field, `a string, but got a value of the type ${typeof value}`);
}

function refuse(field: string, expected: string): never {
  throw new RefusedError(`${field}: expected ${expected}`, { reason: "INVALID", metadata: { field } });
}
