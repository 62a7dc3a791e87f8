import { clock } from './clock.js';

/** The result of `work`, or undefined if it takes longer. The work itself continues. */
export async function within<T>(ms: number, work: Promise<T>): Promise<T | undefined> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<undefined>((resolve) => (timer = clock.after(ms, () => resolve(undefined))));
  try {
    return await Promise.race([work, late]);
  } finally {
    clearTimeout(timer);
  }
}

/** Polls a condition. @returns False if it is still false after `ms`. @throws When the signal aborts */
export async function until(condition: () => boolean, ms: number, pollMs: number, signal?: AbortSignal): Promise<boolean> {
  for (const deadlineMs = performance.now() + ms; !condition(); await clock.sleep(pollMs, signal))
    if (performance.now() >= deadlineMs) return false;
  return true;
}
