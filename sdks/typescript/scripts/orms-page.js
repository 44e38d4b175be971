// Writes the set-up of the migration tools, as the manual shows it, to the installed tests of the ORMs.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";

import { blocksOf } from "./page.js";

for (const { name, text } of blocksOf("../../docs/how-to/use-from-node.md")) {
  if (name) writeFileSync(join(process.argv[2], name), text);
}
