import { create } from "@bufbuild/protobuf";

import { toMs } from "../time.js";
import { MessageSchema, type Delivery, type Message } from "../wire.js";
import type { Delivered } from "../worker/protocol.js";

/** The relay names a row in this header: its UUID, a space, and its queue or topic. */
const ROW_HEADER = "ticketrail-row";

/** Removes that header, so that no handler passes it on. Returns the UUID, if the row has sent this very message. */
function takeRow({ headers, queue, event }: Message): string | undefined {
  const header = headers[ROW_HEADER];
  if (header === undefined) return undefined;
  delete headers[ROW_HEADER];
  const [, uuid, destination] = /^([^ ]*) (.*)$/s.exec(header) ?? [];
  return destination === (event?.topic ?? queue) && !event?.replayed ? uuid : undefined;
}

/** What a handler gets to see of a delivery. */
export function deliveredOf(delivery: Delivery, serial: number): Delivered {
  const { message = create(MessageSchema), receiveCount, failures, saga } = delivery;
  const { id, queue, body, contentType, type, tags, headers, group, priority, event } = message;
  return {
    serial,
    hasDependency: delivery.limited && !delivery.ownLimitsOnly,
    isCounted: delivery.leaseCounted ?? false,
    enqueuedAtMs: toMs(message.enqueuedAt) ?? 0,
    firstEnqueuedAtMs: Math.floor(toMs(delivery.firstEnqueuedAt ?? message.enqueuedAt) ?? 0),
    progress: delivery.progress,
    outboxRow: takeRow(message),
    isCheck: saga?.check,
    sagaTimes: saga && {
      startedAt: toMs(saga.startedAt) ?? 0,
      repeatsSince: toMs(saga.repeatsSince),
      repeatsUntil: toMs(saga.repeatsUntil),
      inputChecksum: saga.inputChecksum,
      skipped: toMs(saga.skipped),
      newUndo: saga.newUndo,
      stepUnknown: saga.stepUnknown,
    },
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
