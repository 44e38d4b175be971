// Bundles with esbuild. `tasks` calls it:
// node scripts/build.js keeper | library | programs OUT | bench OUT | tests | with-postgres

import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";

import { buildSync } from "esbuild";

// Without the `paths` of tsconfig.json, "@ticketrail/client" is the built library, as it is for users.
const common = { bundle: true, platform: "node", target: "node26", tsconfigRaw: {}, logLevel: "warning" };

/** The thread's program as a string, with the licence headers of the libraries in it. */
function keeper() {
  const options = { entryPoints: ["src/keeper/main.ts"], format: "cjs", minify: true, write: false, metafile: true };
  const { outputFiles, metafile } = buildSync({ ...common, ...options });
  const headers = Object.keys(metafile.inputs)
    .filter((path) => path.includes("node_modules/"))
    .map((path) => /^\/\/ Copyright.*\n(\/\/.*\n)*/.exec(readFileSync(path, "utf8"))?.[0] ?? "");
  const source = [...new Set(headers), outputFiles[0].text].join("\n");
  writeFileSync("target/generated/keeper-source.ts", `export const KEEPER_SOURCE: string = ${JSON.stringify(source)};\n`);
}

function library() {
  const options = { format: "esm", packages: "external", splitting: true, chunkNames: "shared", outdir: "target/lib" };
  buildSync({ ...common, ...options, entryPoints: ["src/index.ts", "src/testing.ts"] });
  // For Jest, whose require() may not load an ES module. One bundle, so that both entry points have the same classes.
  const names = ["index", "testing"];
  const stdin = { contents: names.map((name) => `export * as ${name} from "./src/${name}.ts";`).join(""), resolveDir: "." };
  buildSync({ ...common, stdin, format: "cjs", packages: "external", outfile: "target/lib/cjs/shared.js" });
  for (const name of names) writeFileSync(`target/lib/cjs/${name}.js`, `module.exports = require("./shared.js").${name};\n`);
  const nestjs = { ...common, entryPoints: ["src/nestjs.ts"], packages: "external", external: ["./index.js"] };
  buildSync({ ...nestjs, format: "esm", outdir: "target/lib" });
  buildSync({ ...nestjs, format: "cjs", outdir: "target/lib/cjs" });
  writeFileSync("target/lib/cjs/package.json", '{ "type": "commonjs" }\n');
}

/** Each is one minified file, so the conformance suite runs on a bundle. They are CommonJS because `pg` is. */
function programs(out) {
  mkdirSync(out, { recursive: true });
  // Node.js would take the module type from any package.json further up.
  writeFileSync(join(out, "package.json"), '{ "type": "commonjs" }\n');
  for (const [name, entry] of Object.entries({ driver: "conformance/driver.ts", quickcart: "examples/quickcart/main.ts" })) {
    if (!existsSync(entry)) continue;
    const { outputFiles } = buildSync({ ...common, entryPoints: [entry], format: "cjs", minify: true, write: false });
    writeFileSync(join(out, name), `#!/usr/bin/env node\n${outputFiles[0].text.replace(/^#!.*\n/, "")}`);
    chmodSync(join(out, name), 0o755);
  }
}

function bench(out) {
  buildSync({ ...common, entryPoints: ["bench/main.ts"], format: "esm", outfile: join(out, "saga-bench.mjs") });
}

function tests() {
  const entryPoints = readdirSync("test").flatMap((name) => (name.endsWith(".test.ts") ? [join("test", name)] : []));
  const options = { format: "esm", packages: "external", sourcemap: "inline", outdir: "target/test" };
  buildSync({ ...common, ...options, entryPoints, tsconfigRaw: { compilerOptions: { experimentalDecorators: true } } });
}

function withPostgres() {
  const options = { format: "esm", packages: "external", outdir: "target/tools" };
  buildSync({ ...common, ...options, entryPoints: ["test/with-postgres.ts"] });
}

const [what, out] = process.argv.slice(2);
({ keeper, library, programs, bench, tests, "with-postgres": withPostgres })[what](out);
