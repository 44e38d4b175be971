// The NestJS module. It uses only the public API, and is bundled apart, so that no other entry point loads NestJS.

import { setTimeout as sleep } from "node:timers/promises";

import { Logger, type DynamicModule, type FactoryProvider, type ModuleMetadata } from "@nestjs/common";
import { DiscoveryModule, DiscoveryService, ModulesContainer } from "@nestjs/core";

import { Client, ConfigError, Participant, PostgresInbox, RefusedError } from "./index.js";
import type { ClientOptions, MemoryInbox, ParticipantOptions, UndoOptions, WorkerOptions } from "./index.js";
import { declaredOn, type Declared } from "./nestjs/decorators.js";
import { waits } from "./waits.js";

export { Handle, Step, Undo } from "./nestjs/decorators.js";
export type { HandleOptions, StepOptions, TransactionOption, UndoStepOptions } from "./nestjs/decorators.js";

const OPTIONS = Symbol("TicketrailOptions");
/** Hides the module's own options from the client, which refuses those that it does not know. */
const MODULE_OPTIONS = {
  inbox: undefined,
  workers: undefined,
  participant: undefined,
  onError: undefined,
  startupWaitMs: undefined,
};
/** The most queues of one participant. */
const QUEUES_MAX = 16;
const RESTART_DELAY_MS = 1_000;
const STARTUP_WAIT_MS = 60_000;
const STARTUP_WAIT_MAX_MS = 2 ** 31 - 1;

/** The settings of the client, and of the workers. */
export interface TicketrailOptions extends ClientOptions {
  /** The inbox of steps and undos, and of the processed markers of handlers in a transaction. */
  inbox?: MemoryInbox | PostgresInbox<unknown> | undefined;
  /** The options of all workers. With `false`, this process runs none, and only sends. */
  workers?: Omit<WorkerOptions, "signal"> | false | undefined;
  /** The longest time for which workers wait for the `onApplicationBootstrap` hooks; 0 starts them first. Default 60 s. */
  startupWaitMs?: number | undefined;
  /** The options of steps and undos. */
  participant?: ParticipantOptions | undefined;
  /**
   * Is called if a worker ends with an error, as for a wrong token. By default, the error is uncaught, and ends the process. If the
   * process goes on, a worker whose handlers all hung starts again.
   */
  onError?: ((error: unknown) => void) | undefined;
}

/** Settings that depend on other providers. */
export interface TicketrailAsyncOptions {
  /** The modules that export those providers. */
  imports?: ModuleMetadata["imports"];
  /** The arguments of `useFactory`. */
  inject?: FactoryProvider["inject"];
  /** Makes the settings. */
  useFactory: (...providers: never[]) => TicketrailOptions | Promise<TicketrailOptions>;
}

/** A global module that provides the `Client`, and runs the decorated methods of all providers while the application runs. */
export class TicketrailModule {
  /** Import this once, in the root module. */
  static forRoot(options: TicketrailOptions = {}): DynamicModule {
    return moduleOf({ useFactory: () => options });
  }

  /** The same, with settings from a factory. */
  static forRootAsync(options: TicketrailAsyncOptions): DynamicModule {
    return moduleOf(options);
  }
}

function moduleOf({ imports = [], inject = [], useFactory }: TicketrailAsyncOptions): DynamicModule {
  return {
    module: TicketrailModule,
    global: true,
    imports: [DiscoveryModule, ...imports],
    providers: [
      { provide: OPTIONS, inject, useFactory },
      {
        provide: Client,
        inject: [OPTIONS],
        useFactory: (options: TicketrailOptions) =>
          new Client({ ...options, ...MODULE_OPTIONS, logger: options.logger ?? new Logger("Ticketrail") }),
      },
      {
        provide: Workers,
        inject: [Client, OPTIONS, DiscoveryService, ModulesContainer],
        useFactory: (...providers: ConstructorParameters<typeof Workers>) => new Workers(...providers),
      },
    ],
    exports: [Client],
  };
}

type Method = (...given: unknown[]) => unknown;

/** A decorated method of a provider. */
interface Found extends Declared {
  handler: Method;
  ask: Method | undefined;
}

/** Runs the workers from the application's start to its shutdown. */
class Workers {
  readonly #stop = new AbortController();
  #running: Promise<void>[] = [];
  #started: Promise<void> | undefined;
  #startupTimer: NodeJS.Timeout | undefined;
  readonly #startEarly = () => void this.#start().catch(this.options.onError ?? throwUncaught);

  constructor(
    private readonly client: Client,
    private readonly options: TicketrailOptions,
    private readonly discovery: DiscoveryService,
    modules: ModulesContainer,
  ) {
    // NestJS starts modules by their distance from the root, a global one first, and stops them in reverse. It has no hook after
    // the start or before the stop, so this module moves ahead of the root.
    for (const module of modules.values()) if (module.metatype === TicketrailModule) module.distance = -1;
  }

  /** The bootstrap hooks come next. The workers wait for those, but one of them may in turn wait for a job. */
  async onModuleInit(): Promise<void> {
    const { workers, logger = new Logger("Ticketrail"), startupWaitMs: ms = STARTUP_WAIT_MS } = this.options;
    if (!(typeof ms === "number" && ms >= 0 && ms <= STARTUP_WAIT_MAX_MS)) {
      throw new ConfigError(`expected startupWaitMs from 0 to ${STARTUP_WAIT_MAX_MS}, but got ${String(ms)}`);
    }
    if (ms === 0) return this.#start();
    if (workers === false || discover(this.discovery).length === 0) return;
    new Logger("Ticketrail").log("The workers start after the bootstrap hooks; if a hook needs them, set startupWaitMs to 0");
    waits.subscribe(this.#startEarly);
    this.#startupTimer = setTimeout(() => {
      this.#startEarly();
      const advice = "set startupWaitMs to the time that its hooks need, or to 0";
      logger.warn(`ticketrail: the workers start although the application is not ready after ${ms} ms; ${advice}`);
    }, ms);
  }

  onApplicationBootstrap(): Promise<void> {
    return this.#start();
  }

  #start(): Promise<void> {
    this.#endWait();
    return (this.#started ??= this.#startAll());
  }

  #endWait(): void {
    clearTimeout(this.#startupTimer);
    waits.unsubscribe(this.#startEarly);
  }

  async #startAll(): Promise<void> {
    const { workers } = this.options;
    if (workers === false) return;
    const found = discover(this.discovery);
    const steps = found.filter(({ kind }) => kind !== "handle");
    const starts = [
      ...found.filter(({ kind }) => kind === "handle").map((handler) => this.#worker(handler)),
      ...this.#participants(steps).map((participant) => (options: WorkerOptions) => participant.run(options)),
    ];
    // A worker that is stopped already only checks its options. So a bad one fails the start, whatever `onError` does.
    for (const start of starts) await start({ ...workers, signal: AbortSignal.abort() });
    this.#running = starts.map((start) => this.#keepRunning(() => start({ ...workers, signal: this.#stop.signal })));
  }

  /** This is the first hook of a shutdown. */
  async onModuleDestroy(): Promise<void> {
    this.#endWait();
    this.#stop.abort();
    await Promise.allSettled(this.#running);
  }

  onApplicationShutdown(): void {
    this.client.close();
  }

  async #keepRunning(run: () => Promise<void>): Promise<void> {
    const { onError = throwUncaught } = this.options;
    while (!this.#stop.signal.aborted) {
      try {
        return await run();
      } catch (error) {
        onError(error);
        if (error instanceof RefusedError || error instanceof ConfigError) return;
      }
      await sleep(RESTART_DELAY_MS);
    }
  }

  #worker({ queue: name, handler, options: { transaction, ...own } }: Found): (options: WorkerOptions) => Promise<void> {
    const queue = this.client.queue(name);
    const merged = (options: WorkerOptions) => ({ ...options, ...own, signal: options.signal });
    if (!transaction) return (options) => queue.work(handler, merged(options));
    const { inbox } = this.options;
    if (inbox instanceof PostgresInbox) return (options) => queue.workInTransaction(inbox, handler, merged(options));
    throw new ConfigError(`expected a PostgresInbox as the module's inbox for the transaction of ${name}, but it has none`);
  }

  #participants(steps: Found[]): Participant<unknown>[] {
    const { inbox, participant: settings } = this.options;
    const queues = [...new Set(steps.map(({ queue }) => queue))];
    const participants = [];
    while (queues.length > 0) {
      if (!inbox)
        throw new ConfigError(`expected an inbox in the module's options for the steps of ${queues[0]}, but it has none`);
      const [participant, own] = [new Participant(this.client, inbox, settings), queues.splice(0, QUEUES_MAX)];
      for (const {
        kind,
        queue,
        handler,
        ask,
        options: { transaction, ...options },
      } of steps.filter(({ queue }) => own.includes(queue))) {
        const given = { ...options, ask: ask as UndoOptions<unknown>["ask"] };
        if (kind === "step") participant[transaction ? "stepInTransaction" : "step"](queue, handler, given);
        else participant[transaction ? "undoInTransaction" : "undo"](queue, handler, given);
      }
      participants.push(participant);
    }
    return participants;
  }
}

function discover(discovery: DiscoveryService): Found[] {
  const found: Found[] = [];
  // An alias has the same instance.
  const seen = new Set<unknown>();
  for (const wrapper of [...discovery.getProviders(), ...discovery.getControllers()]) {
    const instance = wrapper.instance as Record<string | symbol, unknown>;
    const isSingleton = wrapper.isDependencyTreeStatic() && !wrapper.isTransient;
    const declared = declaredOn(isSingleton ? prototypeOf(instance) : wrapper.metatype?.prototype);
    if (declared.length === 0 || seen.has(instance)) continue;
    seen.add(instance);
    const owner = String(wrapper.name);
    if (!isSingleton) throw new ConfigError(`expected handlers in a singleton, but ${owner} is request-scoped or transient`);
    const bound = (name: string | symbol): Method => {
      const method = instance[name];
      if (typeof method === "function") return method.bind(instance) as Method;
      throw new ConfigError(`expected the method ${String(name)} in ${owner}, but there is none`);
    };
    for (const one of declared) {
      // Only a step and an undo can share a queue.
      if (found.some(({ kind, queue }) => queue === one.queue && (kind === one.kind || [kind, one.kind].includes("handle")))) {
        throw new ConfigError(`expected one handler for ${one.queue}, but ${owner} has another`);
      }
      found.push({ ...one, handler: bound(one.method), ask: one.options.ask === undefined ? undefined : bound(one.options.ask) });
    }
  }
  return found;
}

/** A provider may be any value, also a proxy that answers or throws for every property. */
function prototypeOf(provider: unknown): unknown {
  return typeof provider === "object" && provider !== null ? Object.getPrototypeOf(provider) : undefined;
}

function throwUncaught(error: unknown): void {
  process.nextTick(() => {
    throw error;
  });
}
