import { checkCommit, type Commit, type Committed } from "./commit.js";
import { CALL, checkOptions, CLIENT } from "./options.js";
import { Outbox, type OutboxOptions } from "./outbox.js";
import type { Database } from "./outbox/adapters.js";
import { Queue } from "./queue.js";
import { addCommitHeaders, callOptions, commitRequest, countOf, orThrow, publishedOf, sentOf, startedOf } from "./requests.js";
import { Saga } from "./saga.js";
import { listSchedules, Schedule, type ScheduleInfo } from "./schedule.js";
import { resolveSettings, type CallOptions, type ClientOptions } from "./settings.js";
import { Topic } from "./topic.js";
import { CommitService } from "./wire.js";
import { Core } from "./worker/core.js";

/** A client of one cluster and namespace. Make one and share it. It connects when it is first used. */
export class Client {
  /** The namespace of its queues, topics and sagas. */
  readonly namespace: string;
  readonly #core: Core;

  /** @throws ConfigError if an option is unknown, or its value is not valid. */
  constructor(options: ClientOptions = {}) {
    checkOptions("a client", options, CLIENT);
    const settings = resolveSettings(options);
    this.namespace = settings.namespace;
    this.#core = new Core(settings, options);
  }

  /** @internal It is no property, so that logging a client does not show its token. */
  static coreOf(client: Client): Core {
    return client.#core;
  }

  /** The queue with this name. */
  queue<Body = unknown>(name: string): Queue<Body> {
    return new Queue(this.#core, name);
  }

  /** The topic with this name. */
  topic(name: string): Topic {
    return new Topic(this.#core, name);
  }

  /** The sagas of the definition with this name. */
  saga<Input = unknown>(definition: string): Saga<Input> {
    return new Saga(this.#core, definition);
  }

  /**
   * The outbox in an open PostgreSQL transaction. Its calls take effect if and only if that commits.
   *
   * @throws ConfigError if `transaction` is of no kind that the outbox knows.
   */
  outbox(transaction: Database, options: OutboxOptions = {}): Outbox {
    return new Outbox(this.#core, transaction, options);
  }

  /** The schedule with this name. */
  schedule(name: string): Schedule {
    return new Schedule(this.#core, name);
  }

  /** Lists all schedules of the namespace, by name. Each has at most one of its next runs. */
  async schedules(options: CallOptions = {}): Promise<ScheduleInfo[]> {
    checkOptions("schedules", options, CALL);
    return listSchedules(this.#core.rpc, options);
  }

  /** Makes several changes in one atomic step. If one is refused, nothing happens. */
  async commit(commit: Commit, options: CallOptions = {}): Promise<Committed> {
    const { rpc } = this.#core;
    checkOptions("commit", options, CALL);
    checkCommit(commit);
    const request = commitRequest(this.namespace, commit, rpc.codec);
    const reply = await this.#core.send("commit", "", countOf(request), (headers) => {
      addCommitHeaders(request, headers);
      return rpc.write(CommitService.method.commit, request, (committed) => committed, callOptions(options));
    });
    return {
      enqueued: reply.enqueued.map((result) => orThrow(sentOf(result))),
      published: reply.published.map((result) => orThrow(publishedOf(result))),
      started: reply.saga.flatMap(({ outcome }) => (outcome.case === "started" ? [startedOf(outcome.value)] : [])),
    };
  }

  /**
   * Closes the connections once their calls have ended. A later call connects again, and workers go on. A program need not call
   * this: an idle client does not keep it alive. Like the exit of the process, it gives back the leases of handlers that have
   * outlived their workers, and blocks for up to 2 s to do so.
   */
  close(): void {
    this.#core.close();
  }
}
