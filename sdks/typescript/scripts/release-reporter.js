// A reporter of node:test for `tasks test-release`: one line `same NAME` or `differs NAME` for each test of the file in TEST_FILE.

import { isAbsolute } from "node:path";
import process from "node:process";

export default async function* report(events) {
  const names = [];
  for await (const { type, data } of events) {
    if (type === "test:start") names.splice(data.nesting, Infinity, data.name);
    if (type !== "test:pass" && type !== "test:fail") continue;
    const { type: kind, error } = data.details;
    if (kind === "suite" && (!error || error.failureType === "subtestsFailed")) continue;
    // A file that fails as a whole is reported under its path.
    const name = [process.env.TEST_FILE, ...names.slice(0, data.nesting + 1).filter((part) => !isAbsolute(part))].join(":");
    yield `${error ? "differs" : "same"} ${name.replace(/\s+/g, "-")}\n`;
    if (error) yield `${String(error.message).replace(/^/gm, "    ")}\n`;
  }
}
