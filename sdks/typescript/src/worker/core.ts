import { Worker, type MessagePort } from "node:worker_threads";

import { KEEPER_SOURCE } from "../../target/generated/keeper-source.js";
import { ConfigError, textOf } from "../errors.js";
import { aroundSend, type Hook, type Operation } from "../hook.js";
import { once } from "../options.js";
import { Rpc } from "../rpc/rpc.js";
import { isInTransaction } from "../saga/scope.js";
import type { ClientOptions, Logger, Settings, TokenRequest } from "../settings.js";
import { Sharing } from "../sharing.js";
import { telemetry } from "../telemetry.js";
import { abandon } from "./outliving.js";
import type { FromThread, Start, ToThread } from "./protocol.js";

interface Thread {
  worker: Worker;
  /** One for each keeper, called if the thread dies. */
  users: Set<(error: Error) => void>;
  /** The ports of the keepers whose workers have ended. They do not keep the process alive. */
  outliving: Set<MessagePort>;
}

/** What the queues and participants of one client share: its calls, and one thread for as long as any of its workers runs. */
export class Core {
  readonly rpc: Rpc;
  readonly sharing: Sharing;
  readonly hooks: readonly Hook[];
  /** For a warning whose cause comes back, such as a hinted address that is probed every few seconds. */
  readonly warnOnce = once((text) => this.warn(text));
  readonly #logger: Logger;
  #thread: Thread | undefined;

  constructor(settings: Settings, options: ClientOptions) {
    const { logger = console, tokenProvider, codec, hooks = [] } = options;
    // The provider gets no argument but the request.
    const tokenSource = tokenProvider && ((request: TokenRequest) => tokenProvider(request));
    this.rpc = new Rpc(settings, { onWarning: this.warnOnce, tokenSource, codec });
    this.sharing = new Sharing(this.rpc);
    this.#logger = logger;
    this.hooks = [telemetry, ...hooks];
  }

  /** Makes a direct call within the hooks. It gets the headers that they have added. */
  send<T>(
    operation: Operation,
    destination: string,
    count: number,
    call: (headers: Readonly<Record<string, string>>) => Promise<T>,
  ): Promise<T> {
    if (isInTransaction()) {
      const remedy = "use client.outbox(db), or return withCommit(…)";
      throw new ConfigError(`a direct ${operation} inside a transaction would survive its rollback; ${remedy}`);
    }
    const onLateError = (error: unknown) => this.warn(`a hook has failed after its ${operation} took effect: ${textOf(error)}`);
    return aroundSend(this.hooks, { operation, destination, count, via: "direct" }, call, onLateError);
  }

  warn(text: string): void {
    try {
      this.#logger.warn(`ticketrail: ${text}`);
    } catch {
      // A logger that fails must not keep a message from being settled.
    }
  }

  close(): void {
    this.sharing.flush();
    this.rpc.close();
    abandon([...(this.#thread?.outliving ?? [])]);
  }

  /** Starts a keeper. Call the returned function once its worker has ended: with the port, if it goes on until that closes. */
  startKeeper(start: Start, onDeath: (error: Error) => void): (outliving?: MessagePort) => Promise<void> {
    const thread = (this.#thread ??= this.#spawn());
    thread.users.add(onDeath);
    thread.worker.ref();
    thread.worker.postMessage(start, [start.port]);
    return (port) => {
      thread.users.delete(onDeath);
      if (port) {
        thread.outliving.add(port);
        port.unref();
        port.once("close", () => {
          thread.outliving.delete(port);
          void this.#endIfUnused(thread);
        });
      }
      return this.#endIfUnused(thread);
    };
  }

  async #endIfUnused(thread: Thread): Promise<void> {
    if (thread.users.size > 0) return;
    if (thread.outliving.size > 0) return thread.worker.unref();
    if (this.#thread === thread) this.#thread = undefined;
    await thread.worker.terminate();
  }

  #spawn(): Thread {
    // The source is a string, so bundlers have no file to lose. The program's loaders and its --input-type are not for it,
    // and neither is what NODE_OPTIONS preloads.
    const env = { ...process.env, NODE_OPTIONS: "" };
    const worker = new Worker(KEEPER_SOURCE, { eval: true, workerData: this.rpc.settings, execArgv: [], env });
    const thread: Thread = { worker, users: new Set(), outliving: new Set() };
    const die = (cause: unknown) => {
      if (this.#thread === thread) this.#thread = undefined;
      for (const user of thread.users) user(new Error("expected the thread that keeps leases to run, but it ended", { cause }));
    };
    worker.on("error", die).on("exit", die);
    worker.on("message", (message: FromThread) => {
      if (message.type === "warning") this.warnOnce(message.text);
      else if (message.type === "accepted") this.rpc.credentials.onAcceptedInThread(message.token);
      else void this.#askForToken(message.isForced, message.refused).then((answer) => worker.postMessage(answer));
    });
    return thread;
  }

  async #askForToken(isForced: boolean, refused: string | undefined): Promise<ToThread> {
    try {
      return { token: await this.rpc.credentials.ask(isForced, refused) };
    } catch (error) {
      return { error: textOf((error as Error).cause) };
    }
  }
}
