// Writes the files of the page on NestJS to a folder inside the installed shop. They are CommonJS there, and the shop is not.

import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";

import { blocksOf } from "./page.js";

const [folder] = process.argv.slice(2);
mkdirSync(folder, { recursive: true });
for (const { name, language, text } of blocksOf("../../docs/how-to/use-with-nestjs.md")) {
  if (name) writeFileSync(join(folder, name), text);
  else if (language === "ts") throw new Error(`expected a file name for each example on NestJS, but this has none:\n${text}`);
}
writeFileSync(join(folder, "package.json"), JSON.stringify({ type: "commonjs" }));
const config = { extends: "../tsconfig.json", compilerOptions: { rootDir: ".", outDir: "dist" }, include: ["*.ts"] };
writeFileSync(join(folder, "tsconfig.json"), JSON.stringify(config));
