// The program `rail`, for a test server.

import { createRequire } from "node:module";
import { dirname, join, resolve } from "node:path";

/** The npm package is looked for from the working directory, because this file may be part of a bundle. */
export function findProgram(): string {
  if (process.env.TICKETRAIL_TEST_RAIL_BIN) return process.env.TICKETRAIL_TEST_RAIL_BIN;
  const manifest = `@ticketrail/rail-${process.platform}-${process.arch}/package.json`;
  try {
    return join(dirname(createRequire(resolve("package.json")).resolve(manifest)), "bin", "rail");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "MODULE_NOT_FOUND") throw error;
    return "rail";
  }
}
