import type { Task } from "./task.js";

/** The ids that lead to a message, its saga and its trace. */
export interface Origin {
  id: string;
  queue: string;
  sagaId: string | undefined;
  traceparent: string | undefined;
}

export function originOf({ id, queue, saga, headers }: Pick<Task, "id" | "queue" | "saga" | "headers">): Origin {
  return { id, queue, sagaId: saga?.id, traceparent: headers.traceparent };
}

/** A log line about a message, with its ids in front. */
export function logLine({ id, queue, sagaId, traceparent }: Origin, text: string): string {
  const ids = Object.entries({ message_id: id, saga_id: sagaId, trace_id: traceparent?.split("-")[1] });
  const fields = ids.flatMap(([name, value]) => (value === undefined ? [] : [`${name}=${value}`]));
  return `${fields.join(" ")} on ${queue} ${text}`;
}
