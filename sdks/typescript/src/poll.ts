import { inRange, now } from "./time.js";
import { waits } from "./waits.js";

/** Proxies cut calls that are silent for a minute. */
const HOLD_MAX_MS = 30_000;

/** Repeats a long poll until it finds something. Resolves to `undefined` if the time is over first. */
export async function pollUntil<T>(timeoutMs: number, look: (waitMs: number) => Promise<T | undefined>): Promise<T | undefined> {
  const ends = now() + inRange("timeoutMs", timeoutMs, 0, Infinity);
  if (timeoutMs > 0) waits.publish(undefined);
  for (;;) {
    const found = await look(Math.min(Math.max(ends - now(), 0), HOLD_MAX_MS));
    if (found !== undefined || now() >= ends) return found;
  }
}
