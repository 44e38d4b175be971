import { Client, MemoryInbox, Participant } from "@ticketrail/client";

import { IN_FLIGHT, STEPS, TIMEOUT_MS, type RunSaga } from "./measure.js";

/** Serves the steps of saga.yaml, which must have been applied, until the process exits. */
export function ticketrail(address: string): RunSaga {
  const client = new Client({ addresses: [address] });
  const participant = new Participant(client, new MemoryInbox());
  for (const step of STEPS) participant.step(`bench.${step}`, () => {});
  // If the participant fails, the unhandled rejection ends the process with its cause.
  void participant.run({ concurrency: IN_FLIGHT });

  const sagas = client.saga("bench");
  return async (id) => {
    await sagas.start(id, {});
    const ended = await sagas.wait(id, { timeoutMs: TIMEOUT_MS });
    if (ended?.phase !== "completed") {
      throw new Error(`expected saga ${id} to complete, but it is ${ended?.phase ?? `unfinished after ${TIMEOUT_MS} ms`}`);
    }
  };
}
