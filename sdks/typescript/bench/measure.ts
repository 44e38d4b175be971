import { randomUUID } from "node:crypto";

/** The steps of a saga, as in saga.yaml. */
export const STEPS = ["first", "second", "third"];

/** How many sagas are in flight while the throughput is measured. */
export const IN_FLIGHT = 256;

/** A saga that takes longer has failed. */
export const TIMEOUT_MS = 60_000;

const WARM_UP_SECONDS = 1;

/** Starts a saga and waits for its result. Rejects unless it completes. */
export type RunSaga = (id: string) => Promise<void>;

/** Runs sagas back to back in each lane. Those in flight when the time is over are awaited, and count. */
async function load(runSaga: RunSaga, lanes: number, seconds: number) {
  const latenciesMs: number[] = [];
  const began = performance.now();
  const lane = async () => {
    do {
      const id = randomUUID();
      const started = performance.now();
      await runSaga(id);
      latenciesMs.push(performance.now() - started);
    } while (performance.now() - began < seconds * 1000);
  };
  await Promise.all(Array.from({ length: lanes }, lane));
  return { latenciesMs, perSecond: (latenciesMs.length * 1000) / (performance.now() - began) };
}

/** The nearest-rank percentile. */
function percentile(values: number[], percent: number): number {
  return values.toSorted((a, b) => a - b)[Math.ceil((values.length * percent) / 100) - 1] ?? NaN;
}

/** Measures the latency of one saga at a time, then the throughput of many, each for `seconds`. */
export async function measure(runSaga: RunSaga, seconds: number) {
  // At full load, so that every connection is open and the hot code is compiled.
  await load(runSaga, IN_FLIGHT, WARM_UP_SECONDS);
  const { latenciesMs } = await load(runSaga, 1, seconds);
  const { perSecond } = await load(runSaga, IN_FLIGHT, seconds);
  return { per_second: perSecond, p50_ms: percentile(latenciesMs, 50), p99_ms: percentile(latenciesMs, 99) };
}
