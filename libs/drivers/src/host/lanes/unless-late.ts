import { isLaneFault, type Lane, LATE_MS } from './lane.js';
import { lanes } from './lanes.js';

/**
 * For a read whose caller can do without it, as a list or a scrape. A lane that is late gets no further call.
 * @throws Fault `unavailable` as soon as the lane of the path is late
 */
export async function unlessLate<T>(path: string, read: (path: string) => Promise<T>): Promise<T> {
  const lane = await laneOf(path);
  return lane === undefined ? read(path) : lane.unlessSilent(LATE_MS, () => read(path));
}

/** As {@link unlessLate}, with `late` in place of that fault. */
export const orLate = <T>(path: string, read: (path: string) => Promise<T>): Promise<T | 'late'> =>
  unlessLate(path, read).catch((error: unknown) => {
    if (!isLaneFault(error)) throw error;
    return 'late';
  });

/** The search for links may be the first call that hangs. Once that lane is late, a second search ends there. */
function laneOf(path: string): Promise<Lane | undefined> {
  return new Promise((resolve, reject) => {
    const search = (): void => void lanes.of(path).then(resolve, reject).finally(unwatch);
    const unwatch = lanes.watch(search);
    search();
  });
}
