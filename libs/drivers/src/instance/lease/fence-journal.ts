import { join } from 'node:path';
import { existsSync, renameSync, rmSync } from '../../host/lanes/blocking.js';
import { contentOf } from './lease-file.js';

/** What the fence did to one guest while the lease was expired. The times are Unix milliseconds. */
export interface FenceAction {
  readonly key: string;
  /** Undefined if it was killed at once. */
  readonly frozen: { readonly instanceId: number; readonly atMs: number } | undefined;
  readonly outcome: 'resumed' | 'killed';
  readonly endedAtMs: number;
}

const pathOf = (runDir: string): string => join(runDir, 'fence.journal');

/** Whether the fence has killed a guest that no daemon has dealt with. */
export const hasKilledGuests = (runDir: string): boolean => /^\d+ \d+ killed /m.test(contentOf(pathOf(runDir)) ?? '');

/** Hands out each action once, after the lease has returned. */
export function takeFenceActions(runDir: string): FenceAction[] {
  const path = pathOf(runDir);
  if (!existsSync(path) || !contentOf(path)?.endsWith(' over \n')) return [];
  renameSync(path, `${path}.taken`);
  const actions = parseFenceJournal(contentOf(`${path}.taken`) ?? '');
  rmSync(`${path}.taken`);
  return actions;
}

/** A frozen guest that is not resumed was killed, by the fence or by the daemon. A restarted fence repeats lines. */
function parseFenceJournal(text: string): FenceAction[] {
  const actions: FenceAction[] = [];
  const frozen = new Map<string, FenceAction['frozen']>();
  const end = (key: string, outcome: FenceAction['outcome'], endedAtMs: number): void => {
    actions.push({ key, frozen: frozen.get(key), outcome, endedAtMs });
    frozen.delete(key);
  };
  for (const [, time, id, action, key = ''] of text.matchAll(/^(\d+) (\d+) (\w+) (.*)$/gm)) {
    const atMs = Number(time);
    if (action === 'frozen' && !frozen.has(key)) frozen.set(key, { instanceId: Number(id), atMs });
    if (action === 'killed' || (action === 'resumed' && frozen.has(key))) end(key, action, atMs);
    if (action === 'over') for (const left of frozen.keys()) end(left, 'killed', atMs);
  }
  return actions;
}
