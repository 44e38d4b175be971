import assert from "node:assert/strict";
import { test } from "node:test";

import { breakingChanges } from "../api/compare.js";

const RELEASED = `\`\`\`ts
// @public
export class Queue<Body = unknown> {
    // (undocumented)
    readonly name: string;
    send(body: Body, options?: Options): Promise<Sent>;
    work(handler: (task: Task) => unknown): Promise<void>;
}
export interface Options {
    delayMs?: number | undefined;
    failure?: { code: string; };
}
export type Phase = "running" | "completed";
export interface Sent {
    readonly id: string;
    readonly phase: Phase;
}
export function stopSignal(): AbortSignal;
export interface Task {
    readonly queue: string;
}
\`\`\`
`;

function changesAfter(old: string, now: string): string {
  assert.ok(RELEASED.includes(old), old);
  return breakingChanges(RELEASED, RELEASED.replace(old, now)).join("\n");
}

test("an addition to the API breaks nothing", () => {
  const additions: [string, string][] = [
    ["export function", "export function other(): void;\nexport function"],
    ["readonly name: string;", "readonly name: string;\nclose(): void;"],
    ["stopSignal()", "stopSignal(options?: Options)"],
    ["send(body:", "send(message:"],
    ["delayMs?: number", "ttlMs?: number;\ndelayMs?: number | string"],
    ["code: string;", "code: string; text?: string;"],
    ['"completed"', '"completed" | "paused"'],
    ["readonly id: string;", "readonly id: string;\nreadonly duplicate: boolean;"],
    ["readonly queue: string;", "readonly queue: string;\nreadonly group: string;"],
    ["(task: Task)", "(task: Task, attempt: number)"],
  ];
  for (const [old, now] of additions) assert.equal(changesAfter(old, now), "", now);
});

test("a removal from the API, or a change, is named", () => {
  const breaks: [string, string, RegExp][] = [
    ["export function stopSignal(): AbortSignal;", "", /^expected stopSignal, but it is gone$/],
    ["export interface Task", "interface Task", /^expected Task, but it is gone$/],
    ["readonly name: string;", "", /^expected Queue.name, but it is gone$/],
    ["work(", "run(", /^expected Queue.work, but it is gone$/],
    ["delayMs?: number | undefined;", "", /^expected Options.delayMs, but it is gone$/],
    ["Queue<Body = unknown>", "Queue<Body>", /^Queue: expected `class Queue<Body = unknown>`/],
    ["send(", "static send(", /^Queue.send: /],
    ["options?: Options", "options: Options", /^Queue.send: /],
    ["Promise<Sent>", "Promise<Sent | undefined>", /^Queue.send: /],
    ["stopSignal()", "stopSignal(name: string)", /^stopSignal: /],
    ["delayMs?:", "delayMs:", /^Options.delayMs: /],
    ["number | undefined", "number", /^Options.delayMs: /],
    ["delayMs?:", "group: string;\ndelayMs?:", /^expected the new Options.group to be optional/],
    ["code: string;", "code: string; text: string;", /^Options.failure: /],
    ['"running" | ', "", /^Phase: /],
    ["readonly id: string", "readonly id: number", /^Sent.id: /],
    ["readonly id:", "readonly id?:", /^Sent.id: /],
  ];
  for (const [old, now, expected] of breaks) assert.match(changesAfter(old, now), expected);
  assert.throws(() => breakingChanges("", RELEASED), /expected declarations/);
});
