// The entry point of the thread. The build bundles it into a string.

import { parentPort, workerData } from "node:worker_threads";

import { Rpc } from "../rpc/rpc.js";
import type { Settings, TokenRequest } from "../settings.js";
import type { FromThread, Start, ToThread } from "../worker/protocol.js";
import { Keeper } from "./keeper.js";

const settings = workerData as Settings;
const post = (message: FromThread) => parentPort?.postMessage(message);
let onToken: ((answer: Exclude<ToThread, Start>) => void) | undefined;

/** The program's provider runs on its own event loop. */
function askForToken({ refused }: TokenRequest, isForced: boolean): Promise<string> {
  return new Promise((resolve, reject) => {
    onToken = (answer) => ("token" in answer ? resolve(answer.token) : reject(new Error(answer.error)));
    post({ type: "token", isForced, refused });
  });
}

const rpc = new Rpc(settings, {
  onWarning: (text) => post({ type: "warning", text }),
  tokenSource: settings.hasTokenProvider ? askForToken : undefined,
  onAccepted: (token) => post({ type: "accepted", token }),
  isOfWorkers: true,
});

parentPort?.on("message", (start: ToThread) => {
  if (!("port" in start)) return onToken?.(start);
  // Thrown outside the promise, a bug ends the thread whatever --unhandled-rejections says, and the workers reject with it.
  new Keeper(rpc, start).run().catch((error: unknown) =>
    setImmediate(() => {
      throw error;
    }),
  );
});
