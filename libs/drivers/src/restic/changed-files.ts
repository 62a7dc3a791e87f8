import { createInterface } from 'node:readline';
import { start } from '../host/process.js';

/** restic needs about as long for a small file as for this much of a large one. */
const FILE_BYTES_MIN = 4096;

/** Whether the files that have changed since a time have at most this size together. It is an estimate, and false when in doubt. */
export async function hasChangedLittle(directory: string, since: Date, bytesMax: number, signal: AbortSignal): Promise<boolean> {
  const newer = `@${Math.floor(since.getTime() / 1000)}`;
  const find = await start(['find', '.', '-ignore_readdir_race', '-type', 'f', '-newerct', newer, '-printf', '%s\\n'], { cwd: directory });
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
