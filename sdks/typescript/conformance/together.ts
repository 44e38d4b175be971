// Sends, publishes and starts: one at a time, or together.

import { context } from "@opentelemetry/api";
import { UnknownError, type Client } from "@ticketrail/client";

import { contextOf, errorOf, eventOf, messageOf, print, sentOf, startOf, type Write } from "./protocol.js";

/** The function that makes this call. */
export function writeOf(client: Client, write: Write, signal?: AbortSignal): () => Promise<object> {
  switch (write.do) {
    case "send": {
      const [queue, options] = [client.queue(write.queue), { ...messageOf(write.message), signal }];
      return () => queue.send(write.message.body, options).then(sentOf);
    }
    case "publish": {
      const [topic, options] = [client.topic(write.topic), { ...eventOf(write.event), signal }];
      return () => topic.publish(write.event.body, options).then(() => ({}));
    }
    case "start": {
      const [saga, options] = [client.saga(write.definition), { ...startOf(write), signal }];
      return () => saga.start(write.id, write.input, options).then((started) => ({ already_started: started.alreadyStarted }));
    }
  }
}

export async function together(client: Client, calls: Write[], times: number | undefined): Promise<object> {
  const run = async (write: Write, index: number) => {
    const signal = typeof write.cancel_ms === "number" ? AbortSignal.timeout(write.cancel_ms) : undefined;
    const call = writeOf(client, write, signal);
    try {
      let ok = await call();
      for (let time = 1; time < (times ?? 1); time++) ok = await call();
      return { ok };
    } catch (error) {
      const isCancelled = signal?.aborted && (error instanceof UnknownError ? error.cause : error) === signal.reason;
      return isCancelled ? { cancelled: true } : { error: errorOf(error) };
    } finally {
      if (times === undefined) print({ event: "ended", index });
    }
  };
  return { results: await Promise.all(calls.map((write, index) => context.with(contextOf(write), () => run(write, index)))) };
}
