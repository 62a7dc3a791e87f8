/** For directories that are backed up in place. restic takes a file for unchanged while its size, times and inode are. */
import { createInterface } from 'node:readline';
import { runOk, start } from '../host/programs/process.js';

/** restic needs about as long for a small file as for this much of a large one. */
const FILE_BYTES_MIN = 4096;
const WALK_MS_MAX = 3600_000;

/** `env` enters the directory, because the process broker would wait for a silent network file system, and start nothing else. */
function changedSince(directory: string, since: Date): readonly [string, ...string[]] {
  // A second early, because the times of files lag behind the clock.
  const seconds = Math.floor(since.getTime() / 1000) - 1;
  return ['env', `--chdir=${directory}`, 'find', '.', '-ignore_readdir_race', '-type', 'f', '-newerct', `@${seconds}`];
}

/** Whether the files that have changed since a time have at most this size together. It is an estimate, and false when in doubt. */
export async function hasChangedLittle(directory: string, since: Date, bytesMax: number, signal: AbortSignal): Promise<boolean> {
  const find = await start([...changedSince(directory, since), '-printf', '%s\\n']);
  const stop = (): void => find.kill('SIGKILL');
  signal.addEventListener('abort', stop);
  find.stderr.resume();
  let bytes = 0;
  createInterface({ input: find.stdout }).on('line', (size) => {
    if (bytes <= bytesMax && (bytes += Math.max(Number(size), FILE_BYTES_MIN)) > bytesMax) stop();
  });
  const status = await find.exited.finally(() => signal.removeEventListener('abort', stop));
  return status === 0 && bytes <= bytesMax;
}

/** A write to a mapped page changes the times of its file only if the page is clean. Afterwards all are. */
export async function cleanMappedPages(directory: string, signal: AbortSignal): Promise<void> {
  await runOk(['sync', '--file-system', '--', directory], { signal, timeoutMs: WALK_MS_MAX });
}

/**
 * Makes restic read again the files that have changed since a time: later writes to their mapped pages may have left no trace. It sets
 * their access times, which changes their ctimes. That fails for append-only and immutable files, which cannot be mapped for writing.
 */
export async function markChangedFiles(directory: string, since: Date, signal: AbortSignal): Promise<void> {
  const script = `! touch --no-dereference --no-create -a -- "$@" 2>&1 | grep -v ': Operation not permitted$' >&2`;
  const touch = ['-execdir', 'sh', '-c', script, 'sh', '{}', '+'];
  // find refuses a PATH with a relative directory.
  await runOk([...changedSince(directory, since), ...touch], { env: { PATH: '/usr/bin:/bin' }, signal, stallMs: WALK_MS_MAX });
}
