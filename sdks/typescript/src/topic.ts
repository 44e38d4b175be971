import { CALL, checkOptions, EVENT } from "./options.js";
import { addHeaders, newEvent, orThrow, publishedOf } from "./requests.js";
import type { Options } from "./rpc/rpc.js";
import type { CallOptions } from "./settings.js";
import { TopicService } from "./wire.js";
import type { Core } from "./worker/core.js";

/** What an event has beside its body. */
export interface EventOptions {
  /** Its type, such as `order.placed`, which subscriptions can filter by. */
  type?: string | undefined;
  /** Your own id. While the topic remembers it, another event with this id is not published. */
  id?: string | undefined;
  /** What it is about, such as an order number. Each queue delivers the events of one aggregate in order. */
  aggregateId?: string | undefined;
  /** The version of the aggregate after this event. */
  version?: number | undefined;
  /** Tags, which subscriptions can filter by. */
  tags?: Readonly<Record<string, string>> | undefined;
  /** Headers for the handlers. */
  headers?: Readonly<Record<string, string>> | undefined;
  /** Default: `application/json`, and none for bytes. With `text/…`, a string is sent as it is. */
  contentType?: string | undefined;
}

/** An event that was published. */
export interface Published {
  /** How many queues have a copy. */
  readonly copies: number;
  /** Whether the topic remembered the event's id, and made no copies. */
  readonly duplicate: boolean;
}

/** A topic. Get one from `client.topic(name)`. */
export class Topic {
  /** The topic's name. */
  readonly name: string;
  readonly #core: Core;

  /** @internal */
  constructor(core: Core, name: string) {
    this.#core = core;
    this.name = name;
  }

  /** Publishes an event: bytes as they are, anything else as JSON. */
  async publish(body: unknown, options: EventOptions & CallOptions = {}): Promise<Published> {
    checkOptions("publish", options, EVENT, CALL);
    const { rpc } = this.#core;
    const event = newEvent(body, options, rpc.codec);
    const alone = (left: Options) =>
      rpc.write(
        TopicService.method.publish,
        { namespace: rpc.settings.namespace, topic: this.name, events: [event] },
        ({ results }) => orThrow(publishedOf(results[0])),
        left,
      );
    return this.#core.send("publish", this.name, 1, (headers) => {
      addHeaders(event, headers);
      return this.#core.sharing.events.send(this.name, event, options, alone);
    });
  }
}
