// The entry point of the thread. The build bundles it into a string.

import { parentPort, workerData } from "node:worker_threads";

import { Rpc } from "../rpc/rpc.js";
import type { Settings } from "../settings.js";
import type { Start } from "../worker/protocol.js";
import { Keeper } from "./keeper.js";

const rpc = new Rpc(workerData as Settings, (warning) => parentPort?.postMessage(warning));

parentPort?.on("message", (start: Start) => {
  // Thrown outside the promise, a bug ends the thread whatever --unhandled-rejections says, and the workers reject with it.
  new Keeper(rpc, start).run().catch((error: unknown) =>
    setImmediate(() => {
      throw error;
    }),
  );
});
