// Runs a command with a new database in DATABASE_URL.

import { spawn } from "node:child_process";
import { once } from "node:events";

import { startPostgres } from "./database.js";

const [command = "", ...args] = process.argv.slice(2);
const database = await startPostgres();
const child = spawn(command, args, { stdio: "inherit", env: { ...process.env, DATABASE_URL: database.url } });
await once(child, "exit").finally(database.stop);
process.exitCode = child.exitCode ?? 1;
