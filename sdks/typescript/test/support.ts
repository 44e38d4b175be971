import { setTimeout as sleep } from "node:timers/promises";

/** Polls until `look` gives something. */
export async function until<T>(what: string, look: () => T | Promise<T>): Promise<NonNullable<T>> {
  for (const deadline = performance.now() + 60_000; performance.now() < deadline; await sleep(20)) {
    const found = await look();
    if (found) return found;
  }
  throw new Error(`expected ${what}, but the time is over`);
}

/** Runs a worker while `meanwhile` does, and stops it. */
export async function during<T>(work: (signal: AbortSignal) => Promise<void>, meanwhile: () => Promise<T>): Promise<T> {
  const stop = new AbortController();
  const [result] = await Promise.all([meanwhile().finally(() => stop.abort()), work(stop.signal)]);
  return result;
}

export const QUIET = { logger: { warn: () => undefined } };
