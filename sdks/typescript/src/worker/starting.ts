// What a test server and the workers of its process tell each other, so that it can skip time.

/** All copies of the package share these entries, so their shape must not change. */
interface Starting {
  readonly origins: readonly string[];
  readonly queues: readonly string[];
}

/** The same holds for these. */
interface Running {
  readonly origins: readonly string[];
  setSkipping(isSkipping: boolean): void;
}

const KEY = Symbol.for("ticketrail.startingWorkers");
const RUNNING_KEY = Symbol.for("ticketrail.runningWorkers");
const LOOPBACK = new Set(["127.0.0.1", "localhost"]);

function starting(): Set<Starting> {
  return ((globalThis as { [KEY]?: Set<Starting> })[KEY] ??= new Set());
}

function running(): Set<Running> {
  return ((globalThis as { [RUNNING_KEY]?: Set<Running> })[RUNNING_KEY] ??= new Set());
}

/** Has a worker hear when time is skipped, until the returned function is called. */
export function markRunning(worker: Running): () => void {
  running().add(worker);
  return () => void running().delete(worker);
}

/** Counts a worker as one that has not sent its first receive yet, until the returned function is called. */
export function markStarting(worker: Starting): () => void {
  starting().add(worker);
  return () => void starting().delete(worker);
}

/** The queues of the starting workers whose server is at this port of this machine. */
export function startingQueues(port: string): string[] {
  return [...starting()].flatMap(({ origins, queues }) => (isAt(origins, port) ? queues : []));
}

/** Tells the workers of the server at this port whether it is skipping time. */
export function setSkipping(port: string, isSkipping: boolean): void {
  for (const worker of running()) if (isAt(worker.origins, port)) worker.setSkipping(isSkipping);
}

function isAt(origins: readonly string[], port: string): boolean {
  return origins.map((origin) => new URL(origin)).some((url) => url.port === port && LOOPBACK.has(url.hostname));
}
