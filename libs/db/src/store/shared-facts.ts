import type { View } from './store.types.js';

type Results = Map<string, unknown>;

/** For the views that {@link SharedFacts.over} has made: the results of each fact, by its arguments. */
const resultsOfViews = new WeakMap<object, Map<object, Results>>();

/**
 * Keeps what all instances have in common, such as the members and the pools, during one pass over many instances. The pass may span
 * commits, and then sees these facts as they were when it first read them. So it can plan, but only a transaction decides.
 */
export class SharedFacts {
  private readonly results = new Map<object, Results>();

  over(view: View): View {
    const sharing: View = {
      all: (sql, ...params) => view.all(sql, ...params),
      get: (sql, ...params) => view.get(sql, ...params),
      revision: view.revision,
    };
    resultsOfViews.set(sharing, this.results);
    return sharing;
  }
}

/** Whether one read for all instances is cheaper than a narrow read for each. */
export const sharesFacts = (view: View): boolean => resultsOfViews.has(view);

/** Runs once for a view of {@link SharedFacts}, and each time for any other view or transaction. Callers must not change the result. */
export function sharedFact<Source extends object, Key extends readonly (string | number)[], T>(
  read: (view: Source, ...key: Key) => T,
): (view: Source, ...key: Key) => T {
  return (view, ...key) => {
    const facts = resultsOfViews.get(view);
    if (facts === undefined) return read(view, ...key);
    const results = facts.get(read) ?? new Map<string, unknown>();
    facts.set(read, results);
    const name = key.join('\0');
    if (!results.has(name)) results.set(name, read(view, ...key));
    return results.get(name) as T;
  };
}
