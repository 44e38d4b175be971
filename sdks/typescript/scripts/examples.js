// Writes the TypeScript of the pages to target/pages, where tsc checks it. A page's blocks without a name are one program.

import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { basename } from "node:path";

import { blocksOf } from "./page.js";

rmSync("target/pages", { recursive: true, force: true });
mkdirSync("target/pages", { recursive: true });
for (const page of ["README.md", "../../docs/how-to/use-from-node.md", "../../docs/tutorial/first-saga-typescript.md"]) {
  // The files that the manual names need the packages of the ORMs. `tasks test-shop` checks those.
  const blocks = blocksOf(page).filter(({ name, language }) => language === "ts" && !(name && page.includes("how-to")));
  if (blocks.length === 0) throw new Error(`expected examples in ${page}, but it has none`);
  for (const { name = `${basename(page, ".md")}.ts`, text } of blocks) writeFileSync(`target/pages/${name}`, text, { flag: "a" });
}
