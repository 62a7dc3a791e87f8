import { BASE } from './location.js';

const RETRY_MS = 1000;
/** While the server answers. After its upgrade the scripts have different names, and only a reload helps. */
const ATTEMPTS = 3;
const PREFETCHED_AT_ONCE = 3;

const waiting: (() => Promise<unknown>)[] = [];

/**
 * Wraps an `import()`. The result waits for the end of an outage instead of failing, and {@link prefetchScripts} calls it in advance.
 * Call this at the top level of a module.
 */
export function script<T>(load: () => Promise<T>): () => Promise<T> {
  waiting.push(load);
  return async () => {
    for (let attempt = 1; ; attempt++) {
      try {
        return await load();
      } catch (error) {
        if (attempt === ATTEMPTS) throw error;
      }
      do await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      while (!(await serverAnswers()));
    }
  };
}

const serverAnswers = (): Promise<boolean> =>
  fetch(`${BASE}/`, { method: 'HEAD', cache: 'no-store' }).then(
    ({ ok }) => ok,
    () => false,
  );

/** Loads all scripts, so that every page opens during an outage and after an upgrade of the server. */
export async function prefetchScripts(): Promise<void> {
  performance.mark('prefetch');
  // A loaded script may add more.
  while (waiting.length > 0) {
    const results = await Promise.allSettled(waiting.splice(0, PREFETCHED_AT_ONCE).map((load) => load()));
    // A page reports its own failure when the user opens it. Some browsers never repeat a failed import, so the others wait.
    if (results.some(({ status }) => status === 'rejected'))
      while (!(await serverAnswers())) await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}
