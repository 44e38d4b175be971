// The names of all options. JavaScript checks none, and TypeScript only those in a literal.
//
// A client refuses every unknown name. Elsewhere it is only a warning, since a program may hand one object to several calls, unless
// it plainly asks for something other than what applies anyway.

import type { DecodeOptions } from "./body.js";
import { ConfigError } from "./errors.js";
import type { ResultOptions } from "./message.js";
import type { OutboxOptions } from "./outbox.js";
import type { NewMessage } from "./queue.js";
import type { CancelOptions, LookOptions, SignalOptions, StartOptions } from "./saga.js";
import { isolationOf, isStronger, type Isolation } from "./saga/isolation.js";
import type { ParticipantOptions } from "./saga/participant.js";
import type { PostgresInboxOptions } from "./saga/postgres.js";
import type { PauseOptions, ScheduleSettings } from "./schedule.js";
import type { CallOptions, ClientOptions } from "./settings.js";
import { DAY_MS } from "./time.js";
import type { EventOptions } from "./topic.js";
import type { WorkerOptions } from "./worker/task.js";

/** The most warnings that are remembered, so as not to repeat them. */
const REMEMBERED_MAX = 1_000;

export type Warn = (text: string) => void;

/** The compiler checks that these are all names of `T`, and no others. */
function namesOf<T>(names: Record<keyof T, 0>): readonly string[] {
  return Object.keys(names);
}

export const CALL = namesOf<CallOptions>({ signal: 0, timeoutMs: 0 });
const CLIENT = namesOf<ClientOptions>({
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

/** What applies without an option, unless that is nothing or depends on more than its name. */
const DEFAULTS: Values = {
  ...{ delayMs: 0, priority: 4, version: 0, withOutputs: true, concurrency: 8, maxOverdue: 0, drainMs: 20_000 },
  ...{ maxBodyBytes: 1 << 20, keepMarkersMs: 30 * DAY_MS, timeZone: "UTC", catchUp: 1 },
};

type Values = Record<string, unknown>;

function lettersOf(name: string): string {
  return name.replace(/[-_]/g, "").toLowerCase();
}

function refusal(what: string, name: string, advice: string): ConfigError {
  return new ConfigError(`expected an option of ${what}, but got ${name}; ${advice}`);
}

/** Whether an option that is missing from `values` would change nothing with this value. */
function appliesAnyway(name: string, value: unknown, values: Values, applied: Values): boolean {
  // `checkContentType` judges this, once the body is encoded.
  if (value === null || value === "" || name === "contentType") return true;
  if (name === "availableAt") return values.delayMs !== undefined || new Date(value as Date).getTime() <= Date.now();
  if (["tags", "headers", "searchKeys"].includes(name)) return Object.keys(value as object).length === 0;
  return value === (applied[name] ?? DEFAULTS[name]);
}

/** Refuses another spelling of `contentType`, unless the body has that type anyway. */
export function checkContentType(options: { contentType?: string | undefined }, applied: string): void {
  if (options.contentType !== undefined) return;
  for (const [name, value] of Object.entries(options) as [string, unknown][]) {
    if (value && value !== applied && lettersOf(name) === "contenttype") throw refusal("a message", name, "write contentType");
  }
}

/** The options among these that name an isolation level or an access mode, in any spelling. */
function modesIn(options: object | undefined): Values {
  const isMode = (name: string) => /^(isolation(level)?|readonly|accessmode)$/.test(lettersOf(name));
  return Object.fromEntries(Object.entries(options ?? {}).filter(([name]) => isMode(name)));
}

/** Refuses options that ask for another transaction than their handlers get: that of `inbox`, or none. */
export function checkTransaction(what: string, given: object | undefined, inbox?: { isolation: Isolation | undefined }): void {
  if (!inbox) {
    const { transaction } = (given ?? {}) as Values;
    if (!isTransaction(transaction)) return;
    throw refusal(what, "transaction", "use workInTransaction, stepInTransaction or undoInTransaction, or set it on a decorator");
  }
  for (const [name, value] of Object.entries(modesIn(given))) {
    const asked = lettersOf(name);
    const level = asked.startsWith("isolation") && typeof value === "string" ? isolationOf(lettersOf(value)) : undefined;
    if (isStronger(level, inbox.isolation ?? "read committed")) {
      throw refusal(what, name, "set it with new PostgresInbox(pool, { isolation })");
    }
    const isReadOnly = asked === "readonly" ? value === true : asked === "accessmode" && /only/i.test(String(value));
    if (isReadOnly) throw refusal(what, name, "begin a read-only transaction in withOrm, or in the handler");
  }
}

/** A text or a number under that name is data, such as the id of a payment. */
function isTransaction(value: unknown): boolean {
  return value === true || typeof value === "function" || (typeof value === "object" && value !== null);
}

/** Refuses each option that a client does not have. If it were ignored, calls could go out without their token, or without TLS. */
export function checkClientOptions(given: ClientOptions): void {
  if (typeof given !== "object")
    throw new ConfigError(`expected an object as the options of a client, but got a ${typeof given}`);
  for (const [name, value] of Object.entries(given)) {
    if (value === undefined || CLIENT.includes(name)) continue;
    throw new ConfigError(`a client has no option ${name}; its options are ${CLIENT.join(", ")}`);
  }
}

/** Refuses, or warns of, each option that `what` does not have. `applied` has the defaults that only the caller knows. */
export function checkOptions(
  warn: Warn,
  what: string,
  given: object | undefined,
  known: (readonly string[])[],
  applied: Values = {},
): void {
  if (given !== undefined && typeof given !== "object") {
    return warn(`expected an object as the options of ${what}, but got a ${typeof given}, which is ignored`);
  }
  const values = (given ?? {}) as Values;
  for (const name of Object.keys(values)) {
    const value = values[name];
    if (value === undefined || known.some((names) => names.includes(name))) continue;
    const meant = known.flat().find((own) => lettersOf(own) === lettersOf(name));
    if (meant !== undefined && values[meant] === undefined && !appliesAnyway(meant, value, values, applied)) {
      throw refusal(what, name, `write ${meant}`);
    }
    const isSending = known.includes(CALL) && [MESSAGE, EVENT, START, SIGNAL, CANCEL].some((names) => known.includes(names));
    if (isSending && name === "transaction" && isTransaction(value)) throw refusal(what, name, "use client.outbox(transaction)");
    warn(`${what} has no option ${name}, and ignores it; its options are ${known.flat().join(", ")}`);
  }
  if (values.availableAt && values.delayMs !== undefined && known.includes(MESSAGE)) {
    warn(`${what} has both delayMs and availableAt, and ignores availableAt`);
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
