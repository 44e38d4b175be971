function withResolvers() {
  let resolve, reject;
  const promise = new Promise((...settlers) => ([resolve, reject] = settlers));
  return { promise, resolve, reject };
}

/** Adds `Promise.withResolvers`, which Restate's SDK calls and Node.js has only from version 22 on. */
export function supportNode20(): void {
  if (!("withResolvers" in Promise)) Object.assign(Promise, { withResolvers });
}
