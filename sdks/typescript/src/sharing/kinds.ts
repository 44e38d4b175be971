// What can share a call, and the request that carries it.

import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from "@bufbuild/protobuf";

import type { RefusedError } from "../errors.js";
import type { Sent } from "../queue.js";
import { publishedOf, sentOf, startedOf, unreadable } from "../requests.js";
import { itemRefusal } from "../rpc/status.js";
import type { Started } from "../saga.js";
import type { Published } from "../topic.js";
import * as wire from "../wire.js";

/** The tags and lengths of a map's entry. */
const ENTRY_BYTES = 12;

/** Messages, events or starts. */
export interface Kind<Item, Answer, I extends DescMessage, O extends DescMessage> {
  readonly method: DescMethodUnary<I, O>;
  /** The most in one call. */
  readonly most: number;
  /** The size of the parts that can be large. The server limits each of the others to 256 bytes. */
  bytesOf(item: Item): number;
  request(requestId: wire.RequestId, namespace: string, name: string, items: Item[]): MessageInitShape<I>;
  /** There is no position if the leader has refused all items without a log entry. */
  hasPosition(reply: MessageShape<O>): boolean;
  countOf(reply: MessageShape<O>): number;
  read(reply: MessageShape<O>, index: number): Answer | RefusedError;
}

export const MESSAGES: Kind<wire.NewMessage, Sent, typeof wire.EnqueueRequestSchema, typeof wire.EnqueueResponseSchema> = {
  method: wire.QueueService.method.enqueue,
  most: 100,
  bytesOf: ({ body, headers, tags }) => body.length + textBytes(headers) + textBytes(tags),
  request: (requestId, namespace, queue, messages) => ({ requestId, namespace, queue, messages }),
  hasPosition: ({ position }) => position !== undefined,
  countOf: ({ results }) => results.length,
  read: ({ results }, index) => sentOf(results[index]),
};

export const EVENTS: Kind<wire.NewEvent, Published, typeof wire.PublishRequestSchema, typeof wire.PublishResponseSchema> = {
  method: wire.TopicService.method.publish,
  // The server's limit.
  most: 15,
  bytesOf: ({ body, headers, tags }) => body.length + textBytes(headers) + textBytes(tags),
  request: (requestId, namespace, topic, events) => ({ requestId, namespace, topic, events }),
  hasPosition: ({ position }) => position !== undefined,
  countOf: ({ results }) => results.length,
  read: ({ results }, index) => publishedOf(results[index]),
};

/** `StartSaga` takes only one, so starts go in a commit whose parts stand alone. */
export const STARTS: Kind<wire.StartSagaRequest, Started, typeof wire.CommitRequestSchema, typeof wire.CommitResponseSchema> = {
  method: wire.CommitService.method.commit,
  most: 100,
  bytesOf: ({ input, headers, saga }) => input.length + textBytes(headers) + textBytes({ ...saga }),
  request(requestId, namespace, _definition, starts) {
    const saga = starts.map((value) => ({ change: { case: "start" as const, value } }));
    return { requestId, namespace, saga, allOrNothing: false };
  },
  hasPosition: ({ position }) => position !== undefined,
  countOf: ({ saga }) => saga.length,
  read({ saga }, index) {
    const outcome = saga[index]?.outcome;
    if (outcome?.case === "error") return itemRefusal(outcome.value);
    if (outcome?.case !== "started") throw unreadable("a result for each start");
    return startedOf(outcome.value);
  },
};

/** The most bytes that an object's names and texts take in a request. A value of a wrong type is left to the encoder. */
export function textBytes(texts: object): number {
  let bytes = 0;
  for (const [name, value] of Object.entries(texts)) {
    bytes += ENTRY_BYTES + Buffer.byteLength(name) + (typeof value === "string" ? Buffer.byteLength(value) : 0);
  }
  return bytes;
}
