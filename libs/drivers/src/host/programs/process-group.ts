/** Every program leads a process group, whose ID is its PID. */
import { readdir, readFile } from '../lanes/files.js';

/** The deadline is checked in this many steps, so a program is killed at most a quarter of it late. */
const CHECKS = 4;

/** To `kill`, group 0 is that of the caller, and group 1 is every process. */
export const isGroup = (leader: number): boolean => leader > 1;

/** Does nothing if the group is empty. */
export function killGroup(leader: number): void {
  if (!isGroup(leader)) return;
  try {
    process.kill(-leader, 'SIGKILL');
  } catch (error) {
    if (!['ESRCH', 'EPERM'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
  }
}

/** A text that changes whenever a process of the group starts, ends, reads, writes or uses the CPU. */
async function activityOf(leader: number): Promise<string> {
  // The process may end at any time.
  const read = (pid: string, file: string): Promise<string> => readFile(`/proc/${pid}/${file}`, 'utf8').catch(() => '');
  let activity = '';
  for (const pid of (await readdir('/proc')).filter((name) => /^\d+$/.test(name))) {
    const stat = await read(pid, 'stat');
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    // The group, and the user and system time of the process and of its ended children.
    if (Number(fields[2]) === leader) activity += `${pid} ${fields.slice(11, 15).join()} ${await read(pid, 'io')}`;
  }
  return activity;
}

/** Calls `onStall` once the group has done nothing for `stallMs`. @returns A function that ends the watch */
export function watchProgress(leader: number, stallMs: number, onStall: () => void): () => void {
  let [last, idleChecks, isWatching] = ['', 0, true];
  const check = async (): Promise<void> => {
    // A failed look at /proc counts as progress.
    const activity = await activityOf(leader).catch(() => '');
    if (!isWatching) return;
    [last, idleChecks] = [activity, activity !== '' && activity === last ? idleChecks + 1 : 0];
    if (idleChecks < CHECKS) timer.refresh();
    else onStall();
  };
  const timer = setTimeout(() => void check(), stallMs / CHECKS).unref();
  return () => {
    isWatching = false;
    clearTimeout(timer);
  };
}
