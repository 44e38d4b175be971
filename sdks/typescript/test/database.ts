import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { createServer, type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

import { until } from "./support.js";

/** A new PostgreSQL server on a loopback port. */
export async function startPostgres(encoding = "UTF8"): Promise<{ url: string; stop: () => Promise<void> }> {
  const debian = "/usr/lib/postgresql";
  const programs = existsSync(debian) ? join(debian, readdirSync(debian).sort().at(-1) ?? "", "bin") : "";
  const folder = mkdtempSync(join(tmpdir(), "ticketrail-pg-"));
  // PostgreSQL refuses to run as root.
  const user = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : undefined;
  if (user) chownSync(folder, user.uid, user.gid);
  const options = { ...user, cwd: folder };
  const initdb = ["-D", "data", "-U", "test", "-A", "trust", "-E", encoding, "--no-locale", "-N"];
  await promisify(execFile)(join(programs, "initdb"), initdb, options);
  for (let attempt = 1; ; attempt++) {
    const port = String(await freePort());
    const args = ["-D", "data", "-k", "", "-h", "127.0.0.1", "-p", port, "-F"];
    const child = spawn(join(programs, "postgres"), args, { ...options, stdio: ["ignore", "ignore", "pipe"] });
    let log = "";
    child.stderr.on("data", (text) => (log += String(text)));
    const exited = once(child, "exit");
    process.once("exit", () => child.kill("SIGQUIT"));
    await until("PostgreSQL", () => log.includes("ready to accept connections") || child.exitCode !== null);
    const stop = async () => {
      child.kill("SIGQUIT");
      await exited;
      rmSync(folder, { recursive: true });
    };
    if (child.exitCode === null) return { url: `postgres://test@127.0.0.1:${port}/postgres`, stop };
    // Another program may have taken the port meanwhile.
    if (attempt < 3) continue;
    await stop();
    throw new Error(`expected PostgreSQL to start, but it logged:\n${log}`);
  }
}

async function freePort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  return port;
}
