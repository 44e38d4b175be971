import { connect } from "node:net";
import { join } from "node:path";
import { json } from "node:stream/consumers";

import { TaskError } from "@ticketrail/client";

/** How long a worker waits for an answer. */
const PATIENCE_MS = 2_000;

/** The saga's input. */
export interface Order {
  order: string;
  customer: string;
  placed_on: string;
  items: number;
  cents: number;
}

type Answer = "yes" | "no" | { busy: string } | { refused: [code: string, text: string] };

/** The client of `quickcart company NAME`. A second request with the same key has no effect. */
export class Company {
  constructor(
    private readonly dir: string,
    private readonly name: string,
  ) {}

  async hold(key: string, order: Order, signal: AbortSignal): Promise<void> {
    await this.ask({ hold: { key, order, line: 0 } }, signal);
  }

  async release(key: string, order: Order, signal: AbortSignal): Promise<void> {
    await this.ask({ release: { key, order, line: 0 } }, signal);
  }

  /** Whether something is held under this key, or was. */
  knows(key: string, signal: AbortSignal): Promise<boolean> {
    return this.ask({ lookup: { key } }, signal);
  }

  /** Only a refusal is final. Without an answer, the company may have done what was asked. */
  private async ask(request: object, signal: AbortSignal): Promise<boolean> {
    signal.throwIfAborted();
    const socket = connect({ path: join(this.dir, `${this.name}.sock`), signal });
    socket.setTimeout(PATIENCE_MS, () => socket.destroy(new Error("no answer in time")));
    const answer = (await json(socket.end(JSON.stringify(request))).catch((cause: unknown) => {
      throw TaskError.retry("NO_ANSWER", `expected an answer of the ${this.name}, but got ${String(cause)}`, { cause });
    })) as Answer;
    if (typeof answer === "string") return answer === "yes";
    throw "busy" in answer ? TaskError.retry("BUSY", answer.busy) : TaskError.permanent(...answer.refused);
  }
}
