/**
 * Runs one read at a time. The callers that arrive during a read share the next one, so no result is older than its call.
 * A read that fails also fails those callers, so that time limits do not add up.
 */
export function sharedRead<T>(read: () => Promise<T>): () => Promise<T> {
  let current: Promise<T> | undefined;
  const begin = (): Promise<T> => (current ??= read().finally(() => (current = undefined)));
  return () => current?.then(begin) ?? begin();
}
