// The limits of a call that carries the items of several callers.

/** The most deliveries, settlements or extensions in one call. */
export const BATCH_MAX = 1_000;
/** The most bytes of items in one call: well below the 1 MiB that proxies allow by default. */
export const MERGED_BYTES = 256 << 10;
/** The most that tags, lengths and a duration add to a settlement or an extension. */
const FRAMING_BYTES = 48;

/** Removes as many items from the front as fit into one call, and at least one. */
export function takeBatch<T>(items: T[], bytesOf: (item: T) => number): T[] {
  let [count, bytes] = [0, 0];
  for (const item of items) {
    bytes += bytesOf(item) + FRAMING_BYTES;
    if (bytes > MERGED_BYTES || ++count === BATCH_MAX) break;
  }
  return items.splice(0, Math.max(count, 1));
}

/** One item can have a whole request refused. Halving finds it. */
export function halves<T>(items: T[]): T[][] {
  return [items.slice(0, items.length >> 1), items.slice(items.length >> 1)];
}
