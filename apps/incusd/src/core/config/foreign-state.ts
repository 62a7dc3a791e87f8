import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { existsSync, readFileSync } from '@incus/drivers/host/lanes/blocking.js';

/** In the state directory: `lxd-to-incus` keeps its journal there, and the files that `--back` restores. */
export const TAKEOVER_DIRECTORY = 'takeover';
export const takeoverDirectory = (dir: string): string => join(dir, TAKEOVER_DIRECTORY);
export const takeoverJournalPath = (dir: string): string => join(takeoverDirectory(dir), 'takeover.json');

/** The stage of a takeover. `preparing`: the source still runs. In `moving` and `returning` neither daemon can use the files. */
export type TakeoverStage = 'preparing' | 'moving' | 'starting' | 'taken' | 'returning';

/** Whether a state directory has the database of LXD or stock Incus. */
export const hasForeignDatabase = (dir: string): boolean => existsSync(join(dir, 'database/global/metadata1'));

/** Runs before the daemon touches anything. @throws Fault `precondition`: the state directory is not, or not yet, this daemon's */
export function refuseForeignState(dir: string): void {
  const journal = takeoverJournalPath(dir);
  const stage = existsSync(journal) ? (JSON.parse(readFileSync(journal, 'utf8')) as { readonly stage: TakeoverStage }).stage : undefined;
  if (stage === 'moving' || stage === 'returning')
    throw new Fault('precondition', 'A takeover was interrupted. Run "lxd-to-incus --back" to restore the source server, then start again');
  if (!hasForeignDatabase(dir)) return;
  throw new Fault(
    'precondition',
    `${dir} has the state of a stock Incus. Run "lxd-to-incus" to take over its instances and everything else`,
  );
}
