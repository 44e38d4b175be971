import { connect, type Socket } from "node:net";

import { timers } from "../time.js";

/** The time between the starts of two attempts. */
const STAGGER_MS = 300;

/**
 * Starts attempts to connect until one ends, or the returned function is called. While a load balancer still lists a node that is
 * gone, one attempt gets no answer at all, although the next would go elsewhere.
 */
export function dial(host: string, port: number, onOpen: (socket: Socket) => void, onError: (error: Error) => void): () => void {
  const attempts = new Set<Socket>();
  const cancel = () => {
    timers.clearInterval(timer);
    for (const socket of attempts) socket.destroy();
    attempts.clear();
  };
  const attempt = () => {
    const socket = connect({ host, port, noDelay: true }).unref();
    attempts.add(socket);
    socket.on("error", (error) => {
      if (!attempts.has(socket)) return;
      cancel();
      onError(error);
    });
    socket.once("connect", () => {
      attempts.delete(socket);
      cancel();
      onOpen(socket);
    });
  };
  const timer = timers.setInterval(attempt, STAGGER_MS).unref();
  attempt();
  return cancel;
}
