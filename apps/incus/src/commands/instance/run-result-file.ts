import { lstat, realpath, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { replace } from '@incus/client/runs/tree-pull.js';
import { quoted } from '../../output/go-text.js';
import { errorText } from '../../output/system-error.js';
import { resultOf, type RunResult } from './run-result.js';

/**
 * Writes a first result, so that a client that is killed leaves no stale one. The file may lie among those that the job returns:
 * its directory is resolved now, and the last write replaces whatever has its name.
 * @returns How to write the final result.
 */
export async function openResultFile(given: string): Promise<(result: RunResult) => Promise<void>> {
  const named = (cause: unknown): never => {
    throw new Error(`Cannot write the result to ${quoted(given)}: ${errorText(cause)}`, { cause });
  };
  const file = join(await realpath(dirname(given)).catch(named), basename(given));
  const [present] = await Promise.allSettled([lstat(file)]);
  // Such as /dev/stdout, which the rename would replace.
  if (present.status === 'fulfilled' && !present.value.isFile()) named(new Error('it is not a regular file'));
  const write = (result: RunResult): Promise<void> =>
    replace(file, (fresh) => writeFile(fresh, `${JSON.stringify(result)}\n`, { flag: 'wx' })).catch(named);
  await write(resultOf({ error: new Error('The client ended before the run') }));
  return write;
}
