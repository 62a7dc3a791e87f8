/** Ends the processes of a start that has failed. A monitor that still waits for a hook or a disk neither answers nor sees its init end. */
import { type Fault, faultFrom, publicMessageOf } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { endProcess, isRunning, type ProcessIdentity, processesNamed } from '../../host/kernel/detached.js';
import { isBesideDaemon } from '../../host/kernel/own-namespaces.js';
import { killGroup } from '../../host/programs/process-group.js';
import { run } from '../../host/programs/process.js';
import { KILL_WAIT_MS, killInit } from './lxc-freezer.js';
import type { LxcPaths } from './lxc-start.js';
import type { RunningContainer } from './running-container.js';

/** @param container Undefined if the start has not come as far as its record. */
export async function endFailedStart(paths: LxcPaths, key: string, container: RunningContainer | undefined): Promise<void> {
  if (container === undefined) return endUnrecorded(paths.lxcPath, key);
  container.silent = true;
  await killInit(paths.sidecarPath, container);
  const ended = container.ended.then(() => true);
  if ((await within(KILL_WAIT_MS, ended)) === undefined) await killMonitor(container.record.monitor);
  await ended;
}

/** A process that waits for a disk survives SIGKILL. The user then needs both: why the start failed, and that something is left. */
export function withFailedCleanup(error: unknown, failure: unknown): Fault {
  return faultFrom(`${publicMessageOf(error)}. The cleanup failed too`, failure);
}

/** Mostly there is nothing to stop, so only a monitor that does not answer is searched for. */
async function endUnrecorded(lxcPath: string, key: string): Promise<void> {
  try {
    await run(['lxc-stop', '-P', lxcPath, '-n', key, '--kill', '--nolock'], { timeoutMs: KILL_WAIT_MS });
  } catch {
    const title = `[lxc monitor] ${lxcPath} ${key}`;
    // A guest can imitate the title.
    const monitors = processesNamed('lxc-start').filter((one) => one.argv[0] === title && one.uid === 0 && isBesideDaemon(one.pid));
    for (const monitor of monitors) await killMonitor(monitor);
  }
}

/** The monitor leads a process group, which has its hooks, and the container's first process until that becomes its init. */
async function killMonitor(monitor: ProcessIdentity): Promise<void> {
  if (!isRunning(monitor)) return;
  killGroup(monitor.pid);
  await endProcess(monitor, 'the monitor of the container', 'SIGKILL');
}
