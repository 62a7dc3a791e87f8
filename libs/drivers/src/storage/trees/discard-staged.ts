import { isLaneFault } from '../../host/lanes/lane.js';
import { lanes } from '../../host/lanes/lanes.js';
import { type OnProblem, reporting } from '../programs/programs.js';
import type { Trees } from './trees.js';

/** Discards a tree with a temporary name. If its pool has stalled, that happens when it answers again. */
export async function discardStaged(trees: Pick<Trees, 'discard'>, path: string, onProblem: OnProblem): Promise<void> {
  try {
    await trees.discard(path);
  } catch (error) {
    if (!isLaneFault(error)) throw error;
    const unwatch = lanes.watch(({ state }) => {
      if (state !== 'answering') return;
      unwatch();
      void reporting(onProblem, `Failed to remove "${path}". The next start tries again`, () => discardStaged(trees, path, onProblem));
    });
  }
}
