import { statSync } from '../lanes/blocking.js';
import { readKernelFile } from '../usage/usage-counters.js';
import { isGone } from './detached.js';

const depthOf = (pid: number): number | undefined => /^NSpid:.*/m.exec(readKernelFile(`/proc/${pid}/status`) ?? '')?.[0].split('\t').length;

/** Each network namespace has its own files in `net`. */
const networkOf = (pid: number): number => statSync(`/proc/${pid}/net/dev`).ino;

/**
 * Whether a process runs in the daemon's PID and network namespaces. False if it has ended.
 * The links in `ns` would tell too, but only to a daemon that may trace the process.
 */
export function isBesideDaemon(pid: number): boolean {
  try {
    return depthOf(pid) === depthOf(process.pid) && networkOf(pid) === networkOf(process.pid);
  } catch (error) {
    if (isGone(error)) return false;
    throw error;
  }
}
