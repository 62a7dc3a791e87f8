/** `oom_score_adj`: the kernel's OOM killer takes processes with higher values first. Children inherit the value. */
import { Fault, faultFrom } from '@incus/base/fault.js';
import { readFile, writeFile } from '../lanes/files.js';

const KEY = 'limits.memory.oom_priority';

export const oomPriorityOf = (config: Readonly<Record<string, string>>): number => Number(config[KEY] ?? '');

const fileOf = (pid: number): string => `/proc/${pid}/oom_score_adj`;
const codeOf = (error: unknown): string => (error as NodeJS.ErrnoException).code ?? '';
const isGone = (error: unknown): boolean => ['ENOENT', 'ESRCH'].includes(codeOf(error));

/** Undefined for a process that has ended. */
export async function readOomScore(pid: number): Promise<number | undefined> {
  try {
    return Number(await readFile(fileOf(pid), 'utf8'));
  } catch (error) {
    if (isGone(error)) return undefined;
    throw error;
  }
}

/** Does nothing for a process that has ended. @throws Fault */
export async function writeOomScore(pid: number, score: number): Promise<void> {
  try {
    await writeFile(fileOf(pid), String(score));
  } catch (cause) {
    if (isGone(cause)) return;
    if (codeOf(cause) !== 'EACCES') throw faultFrom(`Failed to set ${KEY}`, cause);
    throw new Fault('invalid', `Cannot lower ${KEY} to ${score}: the daemon lacks the capability CAP_SYS_RESOURCE`, {}, { cause });
  }
}
