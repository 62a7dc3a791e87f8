import { constants } from 'node:os';
import { basename } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { readFile } from '../../host/lanes/files.js';
import { INIT_PATH } from './application-files.js';
import { isInMasks } from './halt-signal.js';

const { SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2 } = constants.signals;
const FATAL: readonly number[] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2];
/** The numbers of `rt_sigtimedwait` on x86 and ARM. No mask shows the signals that it waits for. */
const SIGNAL_WAITS: readonly number[] = [128, 137, 177, 421];
const LOOKS_MAX = 25;
const LOOK_PAUSE_MS = 20;

const switchesIn = (status: string): string => status.match(/ctxt_switches:.*/g)?.join() ?? '';

/** Whether a signal would end this process, but for the kernel's rule that process 1 gets only those that it handles. False in doubt. */
export async function wouldDiscard(pid: number, signal: number): Promise<boolean> {
  if (!FATAL.includes(signal) || !['x64', 'arm64'].includes(process.arch)) return false;
  const read = (name: string): Promise<string> => readFile(`/proc/${pid}/${name}`, 'utf8');
  for (let looks = 0; looks < LOOKS_MAX; looks++) {
    const before = await read('status');
    // A host that forbids tracing hides this file.
    const [call] = await Promise.allSettled([read('syscall')]);
    const after = await read('status');
    if (call.status === 'rejected' || isInMasks(after, signal, ['SigCgt', 'SigIgn'])) return false;
    const number = Number.parseInt(call.value);
    const hasSlept = number >= 0 && [before, after].every((one) => /^State:\tS/m.test(one)) && switchesIn(before) === switchesIn(after);
    const isCommand = !after.startsWith(`Name:\t${basename(INIT_PATH)}\n`);
    if (hasSlept && isCommand) return !isInMasks(after, signal, ['SigBlk']) && !SIGNAL_WAITS.includes(number);
    await pause(LOOK_PAUSE_MS);
  }
  return false;
}
