// The baselines of the public API. `tasks` calls it: main.js record FOLDER | check CURRENT RELEASED...

import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { breakingChanges } from "./compare.js";

function changesOf(name: string, released: string, current: string): string[] {
  if (!existsSync(join(current, name))) return [`expected the entry point of ${name}, but it is gone`];
  const [old, now] = [readFileSync(join(released, name), "utf8"), readFileSync(join(current, name), "utf8")];
  if (name.endsWith(".api.md")) return breakingChanges(old, now);
  const kept = new Set(now.split("\n"));
  return old.split("\n").flatMap((line) => (kept.has(line) ? [] : [`expected ${line}, but it is gone`]));
}

const [task, current = "", ...releases] = process.argv.slice(2);
if (task === "record") await (await import("./record.js")).record(current);
for (const released of releases) {
  const names = readdirSync(released).filter((name) => name.startsWith("typescript."));
  for (const change of new Set(names.flatMap((name) => changesOf(name, released, current)))) {
    console.log(`${released}: typescript: ${change}`);
    process.exitCode = 1;
  }
}
