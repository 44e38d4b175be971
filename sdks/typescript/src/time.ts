import { performance } from "node:perf_hooks";
import nodeTimers from "node:timers";
import { types } from "node:util";

import { offAbort, onAbort } from "./abort.js";
import { ConfigError } from "./errors.js";

interface Duration {
  seconds: bigint;
  nanos: number;
}

/** The timers as they were when the SDK was loaded. A test's fake timers are for the program, and would stop the SDK. */
export const timers = { ...nodeTimers };
const clock = performance.now.bind(performance);

/** `setTimeout` fires at once for anything longer. */
export const TIMER_MAX_MS = 2 ** 31 - 1;
/** The server takes no longer delay. */
export const DELAY_MAX_MS = 366 * 24 * 3_600_000;
export const DAY_MS = 24 * 3_600_000;

/** The monotonic clock, in milliseconds. */
export function now(): number {
  return clock();
}

/** Waits for `ms`, or until the signal is aborted. It never rejects. */
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted) return;
  await new Promise<void>((resolve) => {
    const end = () => {
      timers.clearTimeout(timer);
      offAbort(signal, end);
      resolve();
    };
    const timer = timers.setTimeout(end, Math.max(ms, 0));
    onAbort(signal, end);
  });
}

/** Waits for the promise, or rejects with `late()` after `ms` or when the signal is aborted. */
export async function within<T>(promise: Promise<T>, ms: number, late: () => Error, signal?: AbortSignal): Promise<T> {
  const { promise: over, reject } = Promise.withResolvers<never>();
  const giveUp = () => reject(late());
  const timer = timers.setTimeout(giveUp, Math.min(ms, TIMER_MAX_MS));
  onAbort(signal, giveUp);
  try {
    return await Promise.race([promise, over]);
  } finally {
    timers.clearTimeout(timer);
    offAbort(signal, giveUp);
  }
}

/** Milliseconds as a protobuf duration, rounded up. */
export function toDuration(ms: number | undefined): Duration | undefined {
  if (ms === undefined) return undefined;
  const whole = Math.ceil(ms);
  return { seconds: BigInt(Math.trunc(whole / 1000)), nanos: (whole % 1000) * 1e6 };
}

/** The value of an option as a protobuf timestamp. */
export function toTimestamp(name: string, time: Date | undefined): Duration | undefined {
  if (time === undefined) return undefined;
  if (types.isDate(time) && time.getTime() >= 0) return toDuration(time.getTime());
  throw new ConfigError(`expected a Date after 1970 as ${name}, but got ${String(time)}`);
}

/** A protobuf timestamp as a `Date`. */
export function toDate(time: Duration): Date {
  return new Date(Number(time.seconds) * 1000 + Math.floor(time.nanos / 1e6));
}

/** A protobuf duration or timestamp in milliseconds. */
export function toMs(duration: Duration | undefined): number | undefined {
  return duration && Number(duration.seconds) * 1000 + duration.nanos / 1e6;
}

/** Returns the value of an option, or throws if it is out of range. */
export function inRange<T extends number | undefined>(name: string, value: T, min: number, max: number): T {
  if (value === undefined || (typeof value === "number" && value >= min && value <= max)) return value;
  throw new ConfigError(`expected ${name} from ${min} to ${max}, but got ${String(value)}`);
}

/** As `inRange`, for whole numbers. */
export function wholeInRange<T extends number | undefined>(name: string, value: T, min: number, max: number): T {
  if (value === undefined || Number.isInteger(value)) return inRange(name, value, min, max);
  throw new ConfigError(`expected a whole number as ${name}, but got ${String(value)}`);
}
