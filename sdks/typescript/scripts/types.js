// Writes the declarations of the public API to target/lib. It fails if they need a generated type, or one of a library
// other than NestJS in its module.

import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";

import ts from "typescript";

const rootNames = ["src/index.ts", "src/testing.ts", "src/nestjs.ts"];
const { config } = ts.readConfigFile("tsconfig.json", ts.sys.readFile);
const { options } = ts.parseJsonConfigFileContent(config, ts.sys, ".");
const emit = { noEmit: false, noCheck: true, declaration: true, emitDeclarationOnly: true, stripInternal: true };
const program = ts.createProgram(rootNames, { ...options, ...emit });

const wanted = new Set(rootNames);
for (const path of wanted) {
  if (!path.startsWith("src/")) throw new Error(`expected a public API without generated types, but it needs ${path}`);
  const { emitSkipped } = program.emit(program.getSourceFile(path), (_, text) => {
    const target = join("target/lib", relative("src", path)).replace(/\.ts$/, ".d.ts");
    for (const copy of [target, target.replace("target/lib", "target/lib/cjs")]) {
      mkdirSync(dirname(copy), { recursive: true });
      writeFileSync(copy, text);
    }
    for (const { fileName } of ts.preProcessFile(text).importedFiles) {
      if (path === "src/nestjs.ts" && fileName === "@nestjs/common") continue;
      if (!fileName.startsWith(".")) throw new Error(`expected only our own types in ${target}, but it needs ${fileName}`);
      wanted.add(join(dirname(path), fileName).replace(/\.js$/, ".ts"));
    }
  });
  if (emitSkipped) throw new Error(`expected declarations for ${path}, but tsc wrote none`);
}
