// Node.js warns of a leak at a signal's eleventh listener. Its limit is the program's to set, so the SDK adds only one.

const watched = new WeakMap<AbortSignal, { listeners: Set<() => void>; callAll: () => void }>();

/** Calls `listener` when the signal is aborted, until {@link offAbort}. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): void {
  if (!signal) return;
  const known = watched.get(signal);
  if (known) return void known.listeners.add(listener);
  const listeners = new Set([listener]);
  const callAll = () => listeners.forEach((each) => each());
  watched.set(signal, { listeners, callAll });
  signal.addEventListener("abort", callAll);
}

export function offAbort(signal: AbortSignal | undefined, listener: () => void): void {
  const known = signal && watched.get(signal);
  if (!signal || !known?.listeners.delete(listener) || known.listeners.size > 0) return;
  watched.delete(signal);
  signal.removeEventListener("abort", known.callAll);
}
