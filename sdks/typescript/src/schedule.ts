import { create } from "@bufbuild/protobuf";

import { encode, type Codec } from "./body.js";
import { ConfigError } from "./errors.js";
import { notEmpty } from "./id.js";
import { CALL, checkOptions, EVENT, MESSAGE, PAUSE, SCHEDULE } from "./options.js";
import type { NewMessage } from "./queue.js";
import { callOptions, newEvent, newMessage, searchKeysOf, unreadable } from "./requests.js";
import type { Rpc } from "./rpc/rpc.js";
import type { CallOptions } from "./settings.js";
import { toDate, toTimestamp, wholeInRange } from "./time.js";
import type { EventOptions } from "./topic.js";
import * as wire from "./wire.js";
import type { Core } from "./worker/core.js";

const { method } = wire.ScheduleService;
const OVERLAPS = new Map([
  [undefined, wire.Overlap.UNSPECIFIED],
  ["forbid", wire.Overlap.FORBID],
  ["allow", wire.Overlap.ALLOW],
  ["replace", wire.Overlap.REPLACE],
]);

/** What each run does: it sends a message, publishes an event or starts a saga. A body or an input has at most 64 KiB. */
export type ScheduleTarget =
  | ({ queue: string } & Omit<NewMessage, "delayMs" | "dedupId" | "availableAt">)
  | ({ topic: string; body: unknown } & Omit<EventOptions, "id" | "version">)
  | { saga: string; input: unknown; contentType?: string | undefined; searchKeys?: readonly string[] | undefined };

/** All settings of a schedule. */
export interface ScheduleSettings {
  /** A cron expression such as `30 2 * * MON-FRI`, or an interval such as `@every 90s`. */
  expression: string;
  /** The IANA time zone of a cron expression. Default: UTC. */
  timeZone?: string | undefined;
  /** What each run does. */
  target: ScheduleTarget;
  /** What happens if the last run is unfinished. Default: `forbid`, and `allow` for events. */
  overlap?: "forbid" | "allow" | "replace" | undefined;
  /** How many missed runs start late after an outage, at most 100. Default 1. */
  catchUp?: number | undefined;
  /** No run is planned before this time. */
  start?: Date | undefined;
  /** No run is planned at or after this time. */
  end?: Date | undefined;
}

/** Where a schedule is. */
export interface ScheduleInfo {
  /** Its name. */
  readonly name: string;
  /** When it runs. */
  readonly expression: string;
  /** The time zone of its expression. */
  readonly timeZone: string;
  /** Whether it is paused. */
  readonly paused: boolean;
  /** Its next planned times. */
  readonly nextRuns: readonly Date[];
  /** How many runs have started. */
  readonly started: number;
  /** How many runs were left out because the last one was unfinished. */
  readonly skipped: number;
  /** How many runs were left out because they would have been late, or their target refused them. */
  readonly missed: number;
}

/** What a pause has. */
export interface PauseOptions {
  /** Why; at most 512 bytes. */
  reason?: string | undefined;
  /** When it ends. Default: when the schedule is resumed. */
  until?: Date | undefined;
}

/** A run that was triggered. */
export interface Triggered {
  /** The id of its message, event or saga. */
  readonly id: string;
}

/** A schedule. Get one from `client.schedule(name)`. If it is missing, calls but `put` fail with `SCHEDULE_NOT_FOUND`. */
export class Schedule {
  /** The schedule's name. */
  readonly name: string;
  readonly #rpc: Rpc;
  readonly #key: { namespace: string; schedule: string };

  /** @internal */
  constructor(core: Core, name: string) {
    this.#rpc = core.rpc;
    this.name = name;
    this.#key = { namespace: core.rpc.settings.namespace, schedule: name };
  }

  /** Creates the schedule, or replaces all its settings. A pause stays. */
  async put(settings: ScheduleSettings, options: CallOptions = {}): Promise<void> {
    const request = { ...this.#key, settings: settingsOf(settings, this.#rpc.codec) };
    checkOptions("put", options, CALL);
    checkOptions("a schedule", settings, SCHEDULE);
    checkOptions("a schedule's target", settings.target, namesOf(settings.target));
    await this.#rpc.write(method.putSchedule, request, () => undefined, callOptions(options));
  }

  /** Shows it, with up to five of its next runs. */
  async get(options: CallOptions = {}): Promise<ScheduleInfo> {
    checkOptions("get", options, CALL);
    const read = ({ schedule }: wire.GetScheduleResponse) => infoOf(schedule);
    return this.#rpc.call({ method: method.getSchedule, request: () => this.#key, read }, callOptions(options));
  }

  /** Pauses it. Runs that fall within the pause are skipped. */
  async pause(options: PauseOptions & CallOptions = {}): Promise<void> {
    checkOptions("pause", options, PAUSE, CALL);
    const pause = { reason: options.reason, until: toTimestamp("until", options.until) };
    await this.#rpc.write(method.pauseSchedule, { ...this.#key, pause }, () => undefined, callOptions(options));
  }

  /** Ends its pause. */
  async resume(options: CallOptions = {}): Promise<void> {
    checkOptions("resume", options, CALL);
    await this.#rpc.write(method.resumeSchedule, this.#key, () => undefined, callOptions(options));
  }

  /** Starts a run now, even during a pause. Refused with `RUN_UNFINISHED` if `overlap` forbids it. */
  async trigger(options: CallOptions = {}): Promise<Triggered> {
    checkOptions("trigger", options, CALL);
    const read = ({ saga, messageId, eventId }: wire.TriggerScheduleResponse) => ({ id: saga?.id ?? (eventId || messageId) });
    return this.#rpc.write(method.triggerSchedule, this.#key, read, callOptions(options));
  }

  /** Deletes it. Work that its runs have started goes on. */
  async delete(options: CallOptions = {}): Promise<void> {
    checkOptions("delete", options, CALL);
    await this.#rpc.write(method.deleteSchedule, this.#key, () => undefined, callOptions(options));
  }
}

/** @internal */
export async function listSchedules(rpc: Rpc, options: CallOptions): Promise<ScheduleInfo[]> {
  const all = [];
  let pageToken = "";
  do {
    const request = () => ({ namespace: rpc.settings.namespace, pageToken });
    const page = await rpc.call({ method: method.listSchedules, request, read: (reply) => reply }, callOptions(options));
    all.push(...page.schedules.map(infoOf));
    pageToken = page.nextPageToken;
  } while (pageToken !== "");
  return all;
}

function settingsOf(settings: ScheduleSettings, codec: Codec | undefined): wire.ScheduleSettings {
  const overlap = OVERLAPS.get(settings.overlap);
  if (overlap === undefined) throw new ConfigError(`expected forbid, allow or replace as overlap, but got ${settings.overlap}`);
  return create(wire.ScheduleSettingsSchema, {
    expression: settings.expression,
    timeZone: notEmpty("timeZone", settings.timeZone),
    overlap,
    catchUp: wholeInRange("catchUp", settings.catchUp, 0, 100),
    start: toTimestamp("start", settings.start),
    end: toTimestamp("end", settings.end),
    target: targetOf(settings.target, codec),
  });
}

function namesOf(target: ScheduleTarget): string[] {
  if ("queue" in target) return ["queue", ...MESSAGE];
  return "topic" in target ? ["topic", "body", ...EVENT] : ["saga", "input", "contentType", "searchKeys"];
}

function targetOf(target: ScheduleTarget, codec: Codec | undefined): wire.ScheduleSettings["target"] {
  const named = ["queue", "topic", "saga"].filter((kind) => kind in target);
  if (named.length !== 1)
    throw new ConfigError(`expected a target with one of queue, topic and saga, but it has ${named.length}`);
  if ("queue" in target) {
    const message = newMessage(target.body, target, codec);
    return { case: "enqueue", value: create(wire.EnqueueSchema, { queue: target.queue, message }) };
  }
  if ("topic" in target) {
    const event = newEvent(target.body, target, codec);
    return { case: "publish", value: create(wire.PublishSchema, { topic: target.topic, event }) };
  }
  const { body: input, contentType } = encode(target.input, target.contentType, codec);
  const saga = { definition: target.saga, input, contentType, searchKeys: searchKeysOf(target) };
  return { case: "saga", value: create(wire.ScheduledSagaSchema, saga) };
}

function infoOf(info: wire.ScheduleInfo | undefined): ScheduleInfo {
  if (!info?.settings) throw unreadable("a schedule");
  return {
    name: info.name,
    expression: info.settings.expression,
    timeZone: info.settings.timeZone || "UTC",
    paused: info.pause !== undefined,
    nextRuns: info.nextRuns.map(toDate),
    started: Number(info.started),
    skipped: Number(info.skipped),
    missed: Number(info.missed),
  };
}
