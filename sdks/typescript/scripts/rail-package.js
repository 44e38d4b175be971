// Packs the program `rail` as an npm package for this platform: node scripts/rail-package.js PROGRAM VERSION LICENSE OUT
// The package also gets the files in the folder $TICKETRAIL_NOTICES, if that is set.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chmodSync, copyFileSync, cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";

/** What every installation of Node.js for Linux has anyway. */
const BASIC_LIBRARY = /^(ld-linux[\w-]*|lib(c|m|dl|rt|pthread|gcc_s|stdc\+\+))\.so\b/;

const [program, version, license, out] = process.argv.slice(2);
const run = (file, ...args) => execFileSync(file, args, { encoding: "utf8", env: { ...process.env, LC_ALL: "C" } });

assert.equal(process.platform, "linux", `expected Linux for the package with rail, but this is ${process.platform}`);
const found = run(program, "--version").trim();
assert.equal(found.split(" ")[1], version, `expected rail ${version}, but ${program} says: ${found}`);
const libraries = [...run("readelf", "--dynamic", program).matchAll(/\(NEEDED\).*\[(.+)\]/g)].map(([, name]) => name);
const others = libraries.filter((name) => !BASIC_LIBRARY.test(name));
assert.deepEqual(
  others,
  [],
  `expected a program that needs only the system's basic libraries, but it needs ${others.join(", ")}`,
);

const { repository, engines } = JSON.parse(readFileSync("package.json", "utf8"));
const manifest = {
  name: `@ticketrail/rail-${process.platform}-${process.arch}`,
  version,
  description: "The Ticketrail server and its command line, the program rail",
  license: "Apache-2.0",
  repository: repository.url,
  engines,
  os: [process.platform],
  cpu: [process.arch],
  ...(libraries.length > 0 && { libc: ["glibc"] }),
  bin: { rail: "bin/rail" },
  // Yarn cannot run a program in one of its archives.
  preferUnplugged: true,
};
const folder = mkdtempSync(join(tmpdir(), "ticketrail-rail-"));
try {
  mkdirSync(join(folder, "bin"));
  copyFileSync(program, join(folder, "bin/rail"));
  chmodSync(join(folder, "bin/rail"), 0o755);
  copyFileSync(license, join(folder, "LICENSE"));
  if (process.env.TICKETRAIL_NOTICES) cpSync(process.env.TICKETRAIL_NOTICES, folder, { recursive: true });
  writeFileSync(join(folder, "package.json"), `${JSON.stringify(manifest, null, 2)}\n`);
  execFileSync("npm", ["pack", "--pack-destination", out], { cwd: folder, stdio: "inherit" });
} finally {
  rmSync(folder, { recursive: true });
}
