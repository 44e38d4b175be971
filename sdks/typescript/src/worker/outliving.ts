// Keepers that go on after their workers, for handlers with counted leases. A lease that expires counts a failure, so they settle
// before the client closes or the process exits.

import type { MessagePort } from "node:worker_threads";

import { now } from "../time.js";
import type { ToKeeper } from "./protocol.js";

const ABANDON_MS = 2_000;

/** Their ports, each with the flag that the keeper sets when it is done. */
const keepers = new Map<MessagePort, Int32Array>();

export function abandonAtExit(port: MessagePort, done: Int32Array): void {
  if (keepers.size === 0) process.on("exit", abandonAll);
  keepers.set(port, done);
  port.once("close", () => forget(port));
}

/** Has these keepers settle their leases. It blocks, because the event loop may never get another turn. */
export function abandon(ports: MessagePort[]): void {
  const ends = now() + ABANDON_MS;
  for (const port of ports) port.postMessage({ type: "abandon" } satisfies ToKeeper);
  for (const port of ports) {
    const done = keepers.get(port);
    if (done) Atomics.wait(done, 0, 0, Math.max(ends - now(), 0));
    forget(port);
    port.close();
  }
}

function abandonAll(): void {
  abandon([...keepers.keys()]);
}

function forget(port: MessagePort): void {
  keepers.delete(port);
  if (keepers.size === 0) process.off("exit", abandonAll);
}
