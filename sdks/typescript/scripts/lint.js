// Runs the type checker and ESLint on one program. Apart, each would spend most of its time on building it.

import process from "node:process";

import { ESLint } from "eslint";
import ts from "typescript";

import { APART } from "../eslint.config.js";

const { config, error } = ts.readConfigFile("tsconfig.json", ts.sys.readFile);
const { fileNames, options, errors } = ts.parseJsonConfigFileContent(config, ts.sys, process.cwd());
const program = ts.createProgram(fileNames, options);
const diagnostics = [...(error ? [error] : []), ...errors, ...ts.getPreEmitDiagnostics(program)];
process.stdout.write(ts.formatDiagnostics(diagnostics, ts.createCompilerHost(options)));

const overrideConfig = {
  files: ["**/*.ts"],
  ignores: APART,
  languageOptions: { parserOptions: { project: null, programs: [program] } },
};
const eslint = new ESLint({ overrideConfig });
const results = await eslint.lintFiles(".");
process.stdout.write(await (await eslint.loadFormatter()).format(results));

process.exitCode = diagnostics.length > 0 || results.some(({ messages }) => messages.length > 0) ? 1 : 0;
