// An install that cannot upgrade the tables says so in a warning of PostgreSQL, which `pg` drops unless someone listens.

import { EventEmitter } from "node:events";

import { warnOnConsole } from "./options.js";

/** Logs the install's warnings while it runs on a client or a pool of `pg`, or on TypeORM's `DataSource`. */
export async function loggingWarnings<T>(database: object, install: () => Promise<T>): Promise<T> {
  const source = (database as { driver?: { master?: unknown } }).driver?.master ?? database;
  if (!(source instanceof EventEmitter)) return install();
  const clients = new Set<EventEmitter>();
  const log = ({ message = "", hint = "" }: { message?: string; hint?: string }) => {
    if (message.startsWith("ticketrail_")) warnOnConsole(`${message}. ${hint}`);
  };
  const listen = (client: EventEmitter) => void (clients.has(client) || clients.add(client.on("notice", log)));
  listen(source as EventEmitter);
  source.on("acquire", listen);
  try {
    return await install();
  } finally {
    source.off("acquire", listen);
    for (const client of clients) client.off("notice", log);
  }
}
