// The same handlers as a plain program, and as a NestJS application.

import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { Client, Participant, type PostgresInbox } from "@ticketrail/client";
import { Handle, Step, TicketrailModule, Undo, type TicketrailOptions } from "@ticketrail/client/nestjs";

import { during } from "./support.js";

export interface Declaration {
  kind: "handler" | "step" | "undo";
  queue: string;
  /** With the inbox's transaction as its third argument, if the inbox is in PostgreSQL. */
  handler: (body: never, taskOrCall: never, db: never) => unknown;
}

export interface Program {
  client: Omit<TicketrailOptions, "inbox" | "workers" | "participant" | "onError">;
  inbox: NonNullable<TicketrailOptions["inbox"]>;
  transaction: boolean;
  timeoutMs?: number | undefined;
  declarations: Declaration[];
}

/** Runs a program while `meanwhile` does. */
export type Runner = <T>(program: Program, meanwhile: (client: Client) => Promise<T>) => Promise<T>;

const plain: Runner = ({ client: options, inbox, transaction, timeoutMs, declarations }, meanwhile) => {
  const client = new Client(options);
  const participant = new Participant(client, inbox, { timeoutMs });
  const work = async (signal: AbortSignal) => {
    const workers = [];
    for (const { kind, queue, handler: given } of declarations) {
      const handler = given as () => unknown;
      if (kind !== "handler") participant[transaction ? (`${kind}InTransaction` as const) : kind](queue, handler);
      else if (!transaction) workers.push(client.queue(queue).work(handler, { signal, timeoutMs }));
      else workers.push(client.queue(queue).workInTransaction(inbox as PostgresInbox, handler, { signal, timeoutMs }));
    }
    await Promise.all([...workers, participant.run({ signal })]);
  };
  return during(work, () => meanwhile(client));
};

const nestjs: Runner = async ({ client, inbox, transaction, timeoutMs, declarations }, meanwhile) => {
  class Service {}
  for (const { kind, queue, handler } of declarations) {
    Object.assign(Service.prototype, { [queue]: handler });
    const options = kind === "handler" ? { transaction, timeoutMs } : { transaction };
    ({ handler: Handle, step: Step, undo: Undo })[kind](queue, options)(Service.prototype, queue, {});
  }
  @Module({ imports: [TicketrailModule.forRoot({ ...client, inbox, participant: { timeoutMs } })], providers: [Service] })
  class App {}
  const app = await NestFactory.createApplicationContext(App, { logger: false, abortOnError: false });
  return meanwhile(app.get(Client)).finally(() => app.close());
};

export const RUNNERS = Object.entries({ plain, nestjs });
