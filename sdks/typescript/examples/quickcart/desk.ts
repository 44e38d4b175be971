import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";

import { TaskError, type Call, type StepHandler } from "@ticketrail/client";

/**
 * What only the demo needs: a ledger with a line for each attempt, and a way to kill the worker between its effect and its ack. A
 * real worker has none of this.
 */
export class Desk {
  private readonly ledger: string;
  private halt = false;

  constructor(dir: string, worker: string) {
    this.ledger = join(dir, `${worker}.attempts.jsonl`);
  }

  /** Takes the demo's commands. When stdin is closed, the demo is gone, and the process ends. */
  followStdin(): void {
    createInterface({ input: process.stdin })
      .on("line", (command) => (this.halt ||= command === "halt"))
      .on("close", () => process.exit(1));
    // An open stdin must not keep a worker alive that has stopped.
    process.stdin.unref();
  }

  /** Writes down how each call of a handler ends. After the command `halt`, the next successful one never returns. */
  recorded<T>(handler: StepHandler<T>): StepHandler<T> {
    return async (input, call) => {
      let output: unknown;
      try {
        output = await handler(input, call);
      } catch (failure) {
        this.write(call, failure instanceof TaskError ? failure.code : "ERROR");
        throw failure;
      }
      const line = this.write(call, "");
      if (this.halt) {
        this.halt = false;
        // The demo reads this line, and then kills the process.
        console.log(line);
        await new Promise(() => {});
      }
      return output;
    };
  }

  private write({ saga, step, task }: Call, code: string): string {
    // On Linux, hrtime is the machine's monotonic clock, which all ledgers use.
    const attempt = { at_ns: Number(process.hrtime.bigint()), order: saga.id, step, receive_count: task.receiveCount, code };
    const line = JSON.stringify(attempt);
    appendFileSync(this.ledger, `${line}\n`);
    return line;
  }
}
