// Whether the running code belongs to a handler in the inbox's transaction.

import { AsyncLocalStorage } from "node:async_hooks";

const scopes = new AsyncLocalStorage<{ isOpen: boolean }>();

export async function inTransaction<T>(handle: () => Promise<T>): Promise<T> {
  const scope = { isOpen: true };
  try {
    return await scopes.run(scope, handle);
  } finally {
    // What the handler has left running keeps its context.
    scope.isOpen = false;
  }
}

export function isInTransaction(): boolean {
  return scopes.getStore()?.isOpen ?? false;
}
