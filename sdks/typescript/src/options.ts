// The names of all options. JavaScript checks none, and TypeScript only those in a literal. An unknown one is refused: if it were
// ignored, a message could go without its dedup id or its delay, and a call without its token.

import type { DecodeOptions } from "./body.js";
import { ConfigError } from "./errors.js";
import type { ResultOptions } from "./message.js";
import type { OutboxOptions } from "./outbox.js";
import type { NewMessage } from "./queue.js";
import type { CancelOptions, LookOptions, SignalOptions, StartOptions } from "./saga.js";
import type { ParticipantOptions } from "./saga/participant.js";
import type { PostgresInboxOptions } from "./saga/postgres.js";
import type { PauseOptions, ScheduleSettings } from "./schedule.js";
import type { CallOptions, ClientOptions } from "./settings.js";
import type { EventOptions } from "./topic.js";
import type { WorkerOptions } from "./worker/task.js";

/** The most warnings that are remembered, so as not to repeat them. */
const REMEMBERED_MAX = 1_000;

type Warn = (text: string) => void;

/** The compiler checks that these are all names of `T`, and no others. */
function namesOf<T>(names: Record<keyof T, 0>): readonly string[] {
  return Object.keys(names);
}

export const CALL = namesOf<CallOptions>({ signal: 0, timeoutMs: 0 });
export const CLIENT = namesOf<ClientOptions>({
  ...{ addresses: 0, followHints: 0, namespace: 0, token: 0, tokenFile: 0, tokenProvider: 0 },
  ...{ codec: 0, hooks: 0, caFile: 0, certFile: 0, keyFile: 0, timeoutMs: 0, logger: 0, env: 0 },
});
export const MESSAGE = namesOf<NewMessage>({
  ...{ body: 0, delayMs: 0, availableAt: 0, group: 0, dedupId: 0, priority: 0, ttlMs: 0 },
  ...{ maxAttempts: 0, backoffBaseMs: 0, backoffCapMs: 0, type: 0, tags: 0, headers: 0, contentType: 0 },
});
export const EVENT = namesOf<EventOptions>({ type: 0, id: 0, aggregateId: 0, version: 0, tags: 0, headers: 0, contentType: 0 });
export const START = namesOf<StartOptions>({ headers: 0, priority: 0, searchKeys: 0, deadline: 0, contentType: 0 });
export const SIGNAL = namesOf<SignalOptions>({ output: 0, failure: 0 });
export const CANCEL = namesOf<CancelOptions>({ reason: 0 });
export const LOOK = namesOf<LookOptions>({ withOutputs: 0 });
export const RESULT = namesOf<ResultOptions>({ timeoutMs: 0, signal: 0, format: 0 });
export const DECODE = namesOf<DecodeOptions<unknown>>({ decode: 0 });
export const WORKER = namesOf<WorkerOptions>({
  signal: 0,
  concurrency: 0,
  maxOverdue: 0,
  leaseMs: 0,
  drainMs: 0,
  name: 0,
  onState: 0,
});
export const PARTICIPANT = namesOf<ParticipantOptions>({ timeoutMs: 0 });
export const OUTBOX = namesOf<OutboxOptions>({ maxBodyBytes: 0 });
export const INBOX = namesOf<PostgresInboxOptions>({ keepMarkersMs: 0, isolation: 0 });
export const PAUSE = namesOf<PauseOptions>({ reason: 0, until: 0 });
export const SCHEDULE = namesOf<ScheduleSettings>({
  expression: 0,
  timeZone: 0,
  target: 0,
  overlap: 0,
  catchUp: 0,
  start: 0,
  end: 0,
});

/** Refuses each option that `what` does not have. */
export function checkOptions(what: string, given: object | undefined, ...known: (readonly string[])[]): void {
  if (given !== undefined && typeof given !== "object") {
    throw new ConfigError(`expected an object as the options of ${what}, but got a ${typeof given}`);
  }
  for (const [name, value] of Object.entries(given ?? {})) {
    if (value === undefined || known.some((names) => names.includes(name))) continue;
    throw new ConfigError(`${what} has no option ${name}; its options are ${known.flat().join(", ")}`);
  }
}

/** Passes each text on only once. */
export function once(warn: Warn): Warn {
  const seen = new Set<string>();
  return (text) => {
    if (seen.has(text)) return;
    if (seen.size >= REMEMBERED_MAX) seen.clear();
    seen.add(text);
    warn(text);
  };
}

/** For what belongs to no client, and so has no logger. */
export const warnOnConsole = once((text) => console.warn(`ticketrail: ${text}`));
