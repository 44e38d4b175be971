// Follows the README and the tutorial in the current folder, where the package is installed, against the node at TICKETRAIL_ADDR.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import process from "node:process";
import { URL } from "node:url";

import { blocksOf } from "./page.js";

assert.ok(process.env.TICKETRAIL_ADDR, "expected the address of a node in TICKETRAIL_ADDR, but it is not set");
const pages = ["../README.md", "../../../docs/tutorial/first-saga.md", "../../../docs/tutorial/first-saga-typescript.md"];
const blocks = pages.flatMap((page) => blocksOf(new URL(page, import.meta.url)));
for (const { name, text } of blocks) if (name) writeFileSync(name, text);
const commandsWith = (words) => blocks.find(({ language, text }) => language === "sh" && text.includes(words)).text;
const options = { stdio: ["ignore", "pipe", "inherit"], timeout: 120_000, encoding: "utf8" };

/** Runs a worker until it has printed these lines, and stops it as Ctrl-C does. */
async function runUntil(command, lines) {
  const worker = spawn("bash", ["-ec", `exec ${command}`], options);
  let printed = "";
  const missing = () => lines.filter((line) => !printed.split("\n").includes(line));
  worker.stdout.on("data", (text) => {
    printed += text;
    if (missing().length === 0 && !worker.killed) worker.kill("SIGINT");
  });
  const [code] = await once(worker, "close");
  process.stdout.write(printed);
  assert.deepEqual([missing(), code], [[], 0]);
}

const [send, work] = commandsWith("worker.mts").trim().split("\n");
execFileSync("bash", ["-ec", send], options);
await runUntil(work, ["cooking pizza, attempt 1"]);

for (const words of ["saga apply", "start cafe o-1", "start cafe o-2"])
  execFileSync("bash", ["-ec", commandsWith(words)], options);
await runUntil(commandsWith("cafe.mts"), ["o-1: served", "o-2: gave the 3 euros back", "o-2: released the cup"]);
