// Follows the README in the current folder, where the package is installed, against the node at TICKETRAIL_ADDR.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import process from "node:process";
import { URL } from "node:url";

import { blocksOf } from "./page.js";

assert.ok(process.env.TICKETRAIL_ADDR, "expected the address of a node in TICKETRAIL_ADDR, but it is not set");
const blocks = blocksOf(new URL("../README.md", import.meta.url));
for (const { name, text } of blocks) if (name) writeFileSync(name, text);
const commandsWith = (file) => blocks.find(({ language, text }) => language === "sh" && text.includes(file)).text;
const options = { stdio: ["ignore", "pipe", "inherit"], timeout: 120_000, encoding: "utf8" };

const printed = execFileSync("bash", ["-ec", commandsWith("saga.mts")], options);
process.stdout.write(printed);
assert.match(printed, /^o-1: completed$/m);
assert.match(printed, /^o-2: released shelf 7\no-2: compensated$/m);

const [send, work] = commandsWith("worker.mts").trim().split("\n");
execFileSync("bash", ["-ec", send], options);
const worker = spawn("bash", ["-ec", `exec ${work}`], options);
let cooked = "";
worker.stdout.on("data", (text) => {
  cooked += text;
  worker.kill("SIGINT");
});
const [code] = await once(worker, "close");
process.stdout.write(cooked);
assert.deepEqual([cooked, code], ["cooking pizza, attempt 1\n", 0]);
