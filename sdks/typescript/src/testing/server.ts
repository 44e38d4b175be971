import { execFile, spawn, type ChildProcess } from "node:child_process";
import { closeSync, openSync, readFileSync } from "node:fs";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { Client } from "../client.js";
import { checkOptions } from "../options.js";
import type { ClientOptions } from "../settings.js";
import { DELAY_MAX_MS, inRange, now, sleep } from "../time.js";
import { setSkipping, startingQueues } from "../worker/starting.js";
import { findProgram } from "./program.js";

const START_MS = 30_000;

/** The options of {@link TestServer.start}. */
export interface TestServerOptions {
  /** The program. Default: `TICKETRAIL_TEST_RAIL_BIN`, or else the `rail` of its npm package, or else that on the `PATH`. */
  program?: string | undefined;
  /** The URL of a PostgreSQL database. The server creates the outbox there if it is missing, and runs its relay. */
  databaseUrl?: string | undefined;
}

/** The options of {@link TestServer.advance}. */
export interface AdvanceOptions {
  /** How long time waits for a handler that makes no progress. Default 3 s. */
  patienceMs?: number | undefined;
}

/** A real server for tests: a `rail` process with its own directory, on a free port. It ends with this process at the latest. */
export class TestServer {
  readonly #program: string;
  readonly #directory: string;
  readonly #child: ChildProcess;
  readonly #exited: Promise<void>;
  #address = "";
  #ended: string | undefined;

  private constructor(program: string, command: string[], directory: string) {
    this.#program = program;
    this.#directory = directory;
    const log = openSync(join(directory, "server.log"), "w");
    const args = [
      ...command,
      ...["--stop-with-stdin", "--listen", "127.0.0.1:0", "--http-listen", "none"],
      ...["--disk-low-bytes", "64MiB", "--disk-critical-bytes", "0", "--ballast-bytes", "0"],
      ...["--data-dir", join(directory, "data"), "--ready-file", join(directory, "ready")],
    ];
    this.#child = spawn(program, args, { env: environment(), stdio: ["pipe", log, log] });
    closeSync(log);
    // A test that forgets to stop it must still end.
    this.#child.unref();
    this.#exited = new Promise<string>((resolve) => {
      const hint = "install the npm package with `rail`, or put `rail` on the PATH or its path into TICKETRAIL_TEST_RAIL_BIN";
      this.#child.on("error", (error) => resolve(`${error.message}; ${hint}`));
      this.#child.on("exit", (code, signal) => resolve(`it ended with ${String(code ?? signal)}`));
    }).then((why) => {
      this.#ended = why;
    });
  }

  /** Starts one node with an empty directory, and waits until it is ready. */
  static async start(options: TestServerOptions = {}): Promise<TestServer> {
    checkOptions("a test server", options, ["program", "databaseUrl"]);
    const { program = findProgram(), databaseUrl } = options;
    const command = ["dev", "--for-tests"];
    if (databaseUrl !== undefined) command.push("--database-url", databaseUrl);
    const directory = await mkdtemp(join(tmpdir(), "ticketrail-test-"));
    const server = new TestServer(program, command, directory);
    for (const deadline = now() + START_MS; server.#ended === undefined && now() < deadline; await sleep(5)) {
      server.#address = (await readFile(join(directory, "ready"), "utf8").catch(() => "")).trim();
      if (server.#address.includes(":")) return server;
    }
    const message = `expected a server, but ${server.#ended ?? "it was not ready in time"}\n${server.log()}`;
    await server.stop();
    throw new Error(message.trim());
  }

  /** Its address, `127.0.0.1:PORT`. */
  get address(): string {
    return this.#address;
  }

  /** A client for this server. It ignores the environment. */
  client(options: ClientOptions = {}): Client {
    return new Client({ env: {}, ...options, addresses: this.#address });
  }

  /** Runs `rail apply` on a text in YAML, JSON or TOML: queues, topics, sagas and schedules, or the definition of one saga. */
  async apply(text: string): Promise<void> {
    await this.rail(["apply", "--yes", "-f", "-"], { input: text });
  }

  /** Runs `rail apply` on a file. */
  async applyFile(path: string | URL): Promise<void> {
    await this.rail(["apply", "--yes", "-f", typeof path === "string" ? path : fileURLToPath(path)]);
  }

  /**
   * Skips time, and returns the server's time. What falls due happens in order, and the server waits for the outbox and for your
   * workers in between. First it waits until the workers that this process has started for it are receiving, for 30 s at most.
   */
  async advance(ms: number, { patienceMs = 3_000 }: AdvanceOptions = {}): Promise<Date> {
    const by = `${Math.ceil(inRange("ms", ms, 0, DELAY_MAX_MS))}ms`;
    const patience = `${Math.ceil(inRange("patienceMs", patienceMs, 0, 3_600_000))}ms`;
    const port = this.#address.slice(this.#address.lastIndexOf(":") + 1);
    await this.#waitForWorkers(port);
    setSkipping(port, true);
    const args = ["clock", "advance", by, "--patience", patience, "-o", "json"];
    const printed = await this.rail(args).finally(() => setSkipping(port, false));
    return new Date((JSON.parse(printed) as { now: string }).now);
  }

  /** The server knows a worker only from its first receive, and a worker's thread takes a while to send that. */
  async #waitForWorkers(port: string): Promise<void> {
    for (const deadline = now() + START_MS; this.#ended === undefined; await sleep(5)) {
      const queues = startingQueues(port);
      if (queues.length === 0) return;
      if (now() < deadline) continue;
      throw new Error(`expected the workers of ${queues.join(", ")} to reach the server within ${START_MS} ms, but they did not`);
    }
  }

  /** Runs a command of `rail` against this server, and returns what it printed. It rejects if the command fails. */
  rail(args: readonly string[], options: { input?: string | undefined } = {}): Promise<string> {
    return new Promise((resolve, reject) => {
      const env = { ...environment(), TICKETRAIL_ADDR: this.#address };
      const child = execFile(this.#program, args, { env, maxBuffer: Infinity }, (error: Error | null, stdout) =>
        error ? reject(error) : resolve(stdout),
      );
      // A command that does not read its input closes the pipe; its exit code says the rest.
      child.stdin?.on("error", () => undefined).end(options.input);
    });
  }

  /** The server's log so far. */
  log(): string {
    return readFileSync(join(this.#directory, "server.log"), "utf8");
  }

  /** Ends the server, and removes its directory. */
  async stop(): Promise<void> {
    this.#child.ref();
    // A child that never started has no id to signal.
    if (this.#child.pid !== undefined) this.#child.kill("SIGKILL");
    await this.#exited;
    await rm(this.#directory, { recursive: true, force: true });
  }
}

/** The environment without the settings of the user's own cluster. */
function environment(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("TICKETRAIL_")));
}
