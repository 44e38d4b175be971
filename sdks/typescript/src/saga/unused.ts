// A pool's connections carry what its hooks have SET, and also what any request has. Only an unused one tells the two apart, and no
// pool can be asked for that. So this opens one in the pool's way, and leaves the pool's own alone.

import type { PostgresConnection } from "./postgres.js";

export type Session = Pick<PostgresConnection, "query">;

type Done<T = void> = (error: unknown, result: T) => void;

interface PgClient extends Session {
  connect(): Promise<unknown>;
  end(): Promise<unknown>;
  on(event: "error", listener: () => void): unknown;
}

/** A `Pool` of `pg`. */
interface PgPool {
  Client: new (options: object) => PgClient;
  options: { onConnect?(client: PgClient): unknown; verify?(client: PgClient, done: Done): unknown };
  listeners(event: "connect"): ((client: PgClient) => unknown)[];
}

/** A `Pool` of `tarn`, as Knex's own is. */
interface TarnPool {
  creator: (done: Done<Session>) => Promise<Session> | undefined;
  destroyer: (session: Session) => unknown;
}

/** Calls `use` with a new connection on which the pool's connect hooks have run; `undefined` for an unknown kind of pool. */
export function withUnused<T>(pool: unknown, use: (session: Session) => Promise<T>): Promise<T> | undefined {
  const { Client, options, creator, destroyer } = (pool ?? {}) as Partial<PgPool & TarnPool>;
  if (Client && options) return ofPg(pool as PgPool, use);
  return creator && destroyer ? ofTarn({ creator, destroyer }, use) : undefined;
}

async function ofPg<T>(pool: PgPool, use: (session: Session) => Promise<T>): Promise<T> {
  const { options } = pool;
  const client = new pool.Client(options);
  // A lost connection also fails the next statement.
  client.on("error", () => undefined);
  try {
    await client.connect();
    await options.onConnect?.(client);
    for (const listener of pool.listeners("connect")) await listener.call(pool, client);
    if (options.verify) await new Promise<void>((resolve, reject) => options.verify?.(client, settling(resolve, reject)));
    return await use(client);
  } finally {
    await client.end();
  }
}

async function ofTarn<T>({ creator, destroyer }: TarnPool, use: (session: Session) => Promise<T>): Promise<T> {
  // It gives the connection either to its callback or as its result.
  const session = await new Promise<Session>((resolve, reject) => {
    Promise.resolve(creator(settling(resolve, reject))).then((made) => made && resolve(made), reject);
  });
  try {
    return await use(session);
  } finally {
    await destroyer(session);
  }
}

function settling<T>(resolve: (result: T) => void, reject: (error: unknown) => void): Done<T> {
  return (error, result) => (error ? reject(error) : resolve(result));
}
