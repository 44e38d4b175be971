import { toBinary } from "@bufbuild/protobuf";

import type { Commit } from "./commit.js";
import { aroundSend, type Operation } from "./hook.js";
import { INBOX_TABLES, install, OUTBOX_TABLES } from "./install.js";
import { CANCEL, checkOptions, EVENT, MESSAGE, OUTBOX, SIGNAL, START } from "./options.js";
import { runnerOf, type Database } from "./outbox/adapters.js";
import { inserterOf } from "./outbox/insert.js";
import { BODY_MAX, checkLimits } from "./outbox/limits.js";
import { SCHEMA } from "./outbox/schema.js";
import type { MessageOptions } from "./queue.js";
import { addCommitHeaders, commitRequest } from "./requests.js";
import type { CancelOptions, SignalOptions, StartOptions } from "./saga.js";
import { wholeInRange } from "./time.js";
import type { EventOptions } from "./topic.js";
import { CommitRequestSchema } from "./wire.js";
import type { Core } from "./worker/core.js";

/** The options of an outbox. */
export interface OutboxOptions {
  /** The servers' `max_body_bytes`, if that is not the default of 1 MiB. */
  maxBodyBytes?: number | undefined;
}

/** A queue, through the outbox. */
export interface OutboxQueue<Body = unknown> {
  /** Sends a message when the transaction commits. */
  send(body: Body, options?: MessageOptions): Promise<void>;
}

/** A topic, through the outbox. */
export interface OutboxTopic {
  /** Publishes an event when the transaction commits. */
  publish(body: unknown, options?: EventOptions): Promise<void>;
}

/** The sagas of one definition, through the outbox. */
export interface OutboxSaga<Input = unknown> {
  /** Starts a saga when the transaction commits. */
  start(id: string, input: Input, options?: StartOptions): Promise<void>;
  /** Ends a step that waits for a signal when the transaction commits. */
  signal(id: string, step: string, options?: SignalOptions): Promise<void>;
  /** Cancels a saga when the transaction commits. */
  cancel(id: string, options?: CancelOptions): Promise<void>;
}

/**
 * Calls that take effect if and only if a PostgreSQL transaction commits. Get it from `client.outbox(transaction)`. Each writes a
 * row, which the relay forwards.
 *
 * A call rejects with a `RefusedError` or a `ConfigError` for a value beyond a limit, with a `ConfigError` if the transaction is
 * not open or the table is missing, and with the driver's own error if the database refuses the row.
 */
export class Outbox {
  /** The SQL that creates or upgrades its tables, for your own migrations. */
  static readonly schema: string = SCHEMA;
  readonly #core: Core;
  readonly #insert: ReturnType<typeof inserterOf>;
  readonly #bodyMax: number;

  /** @internal */
  constructor(core: Core, transaction: Database, options: OutboxOptions) {
    checkOptions("the outbox", options, OUTBOX);
    this.#core = core;
    this.#insert = inserterOf(transaction);
    this.#bodyMax = wholeInRange("maxBodyBytes", options.maxBodyBytes, 1, 4 << 20) ?? BODY_MAX;
  }

  /** The queue with this name. */
  queue<Body = unknown>(name: string): OutboxQueue<Body> {
    return {
      send: (body, options) =>
        this.#write("send", "@queue", name, options?.group, {
          enqueue: [{ ...this.#checked("send", options, MESSAGE), queue: name, body }],
        }),
    };
  }

  /** The topic with this name. */
  topic(name: string): OutboxTopic {
    return {
      publish: (body, options) =>
        this.#write("publish", "@topic", name, options?.aggregateId, {
          publish: [{ ...this.#checked("publish", options, EVENT), topic: name, body }],
        }),
    };
  }

  /** The sagas of the definition with this name. */
  saga<Input = unknown>(definition: string): OutboxSaga<Input> {
    const write = (operation: Operation, id: string, change: Commit) => this.#write(operation, "@saga", definition, id, change);
    return {
      start: (id, input, options) =>
        write("start", id, { start: [{ ...this.#checked("start", options, START), definition, id, input }] }),
      signal: (id, step, options) =>
        write("signal", id, { signal: [{ ...this.#checked("signal", options, SIGNAL), definition, id, step }] }),
      cancel: (id, options) => write("cancel", id, { cancel: [{ ...this.#checked("cancel", options, CANCEL), definition, id }] }),
    };
  }

  #checked<T extends object>(operation: Operation, options: T | undefined, known: readonly string[]): T | undefined {
    checkOptions(`the outbox's ${operation}`, options, known);
    return options;
  }

  /** Nothing is awaited before the insert, so the call keeps its place among the statements of its transaction. */
  async #write(operation: Operation, kind: string, name: string, aggregate: string | undefined, change: Commit): Promise<void> {
    const { rpc, hooks } = this.#core;
    const request = commitRequest(rpc.settings.namespace, change, rpc.codec);
    await aroundSend(hooks, { operation, destination: name, count: 1, via: "outbox" }, async (headers) => {
      addCommitHeaders(request, headers);
      checkLimits(request, this.#bodyMax);
      const body = toBinary(CommitRequestSchema, request);
      await this.#insert({ queue: `${kind} ${name}`, aggregate: aggregate ?? "", type: operation, body });
    });
  }
}

/** Creates the tables of the inbox and of the outbox, or what they lack. It works in a transaction and outside one. */
export async function installSchema(database: Database): Promise<void> {
  const run = runnerOf(database);
  // A statement for each, since a running handler may hold a lock on one table and wait for the other.
  for (const tables of [INBOX_TABLES, OUTBOX_TABLES]) await install(tables, (sql) => run(sql, []));
}
