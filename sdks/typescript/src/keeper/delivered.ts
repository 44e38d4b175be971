import { create } from "@bufbuild/protobuf";

import { toMs } from "../time.js";
import { MessageSchema, type Delivery } from "../wire.js";
import type { Delivered } from "../worker/protocol.js";

/** What a handler gets to see of a delivery. */
export function deliveredOf(delivery: Delivery, serial: number): Delivered {
  const { message = create(MessageSchema), receiveCount, failures, saga } = delivery;
  const { id, queue, body, contentType, type, tags, headers, group, priority, event } = message;
  return {
    serial,
    hasDependency: delivery.limited && !delivery.ownLimitsOnly,
    enqueuedAtMs: toMs(message.enqueuedAt) ?? 0,
    firstEnqueuedAtMs: Math.floor(toMs(delivery.firstEnqueuedAt ?? message.enqueuedAt) ?? 0),
    progress: delivery.progress,
    task: {
      id,
      queue,
      body,
      contentType,
      type,
      tags,
      headers,
      group,
      priority,
      receiveCount,
      failures,
      event: event && {
        topic: event.topic,
        id: event.eventId,
        version: Number(event.version),
        sequence: Number(event.sequence),
        replayed: event.replayed,
      },
      saga: saga?.saga && {
        namespace: saga.saga.namespace,
        definition: saga.saga.definition,
        id: saga.saga.id,
        step: saga.step,
        undo: saga.undo,
        idempotencyKey: saga.idempotencyKey,
        outputs: new Map(Object.entries(saga.outputs)),
      },
    },
  };
}
