// Writes the public API of the built library: for each entry point, a report of API Extractor, and the values that it exports.
// Usage: node api/record.ts FOLDER

import { readFileSync, writeFileSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { pathToFileURL } from "node:url";

import { CompilerState, Extractor, ExtractorConfig, ExtractorLogLevel } from "@microsoft/api-extractor";

interface Manifest {
  name: string;
  exports: Record<string, string | { types: string; default: string }>;
}

async function record(folder: string): Promise<void> {
  const manifest = JSON.parse(readFileSync("package.json", "utf8")) as Manifest;
  const declarations = Object.values(manifest.exports).flatMap((files) =>
    typeof files === "string" ? [] : [resolve(files.types)],
  );
  let compilerState;
  for (const entry of declarations) {
    const config = configOf(entry, declarations, resolve(folder));
    compilerState ??= CompilerState.create(config, { additionalEntryPoints: declarations });
    const { succeeded } = Extractor.invoke(config, {
      compilerState,
      localBuild: true,
      messageCallback: (message) => void (message.handled = message.logLevel !== ExtractorLogLevel.Error),
    });
    if (!succeeded) throw new Error(`expected a report on ${entry}, but API Extractor failed`);
  }
  // A report does not tell `export type { Client }` from `export { Client }`.
  const lines = [];
  for (const [path, files] of Object.entries(manifest.exports)) {
    const entry = manifest.name + path.slice(1);
    const values = typeof files === "string" ? {} : ((await import(pathToFileURL(files.default).href)) as object);
    lines.push(`the entry point ${entry}\n`, ...Object.keys(values).map((name) => `the value ${name} in ${entry}\n`));
  }
  writeFileSync(join(folder, "typescript.exports.txt"), lines.join(""));
}

function configOf(entry: string, files: string[], reportFolder: string): ExtractorConfig {
  const compilerOptions = {
    target: "ES2025",
    lib: ["ES2025"],
    module: "NodeNext",
    types: ["node"],
    strict: true,
    skipLibCheck: true,
  };
  return ExtractorConfig.prepare({
    configObjectFullPath: undefined,
    packageJsonFullPath: resolve("package.json"),
    configObject: {
      projectFolder: resolve("."),
      mainEntryPointFilePath: entry,
      newlineKind: "lf",
      compiler: { overrideTsconfig: { compilerOptions, files } },
      apiReport: {
        enabled: true,
        reportFileName: `typescript.${basename(entry, ".d.ts")}`,
        reportFolder,
        reportTempFolder: resolve("target/api/scratch"),
        includeForgottenExports: true,
      },
    },
  });
}

const [folder] = process.argv.slice(2);
if (folder === undefined) throw new Error("usage: node api/record.ts FOLDER");
await record(folder);
