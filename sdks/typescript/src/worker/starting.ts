// The workers of this process that have not sent their first receive yet. A test server waits for them before it skips time.

/** All copies of the package share these entries, so their shape must not change. */
interface Starting {
  readonly origins: readonly string[];
  readonly queues: readonly string[];
}

const KEY = Symbol.for("ticketrail.startingWorkers");
const LOOPBACK = new Set(["127.0.0.1", "localhost"]);

function starting(): Set<Starting> {
  return ((globalThis as { [KEY]?: Set<Starting> })[KEY] ??= new Set());
}

/** Counts a worker as starting, until the returned function is called. */
export function markStarting(worker: Starting): () => void {
  starting().add(worker);
  return () => void starting().delete(worker);
}

/** The queues of the starting workers whose server is at this port of this machine. */
export function startingQueues(port: string): string[] {
  const isThere = (origin: string) => {
    const url = new URL(origin);
    return url.port === port && LOOPBACK.has(url.hostname);
  };
  return [...starting()].flatMap(({ origins, queues }) => (origins.some(isThere) ? queues : []));
}
