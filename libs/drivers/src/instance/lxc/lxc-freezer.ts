import { setTimeout as pause } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import { readGroup, writeGroup } from '../../host/kernel/cgroup.js';
import { isRunning, signalProcess } from '../../host/kernel/detached.js';
import { runOk } from '../../host/programs/process.js';
import { ignoreGone } from './lxc-cgroups.js';
import type { HostFacts } from './lxc-host.js';
import type { RunningContainer } from './running-container.js';

/** Time for the freezer to reach every process, in milliseconds. */
const FREEZE_WAIT_MS = 10_000;
const FREEZE_POLL_MS = 2;
/** Time for a killed container's processes to go and its monitor to clean up, in milliseconds. Usually under 30. */
export const KILL_WAIT_MS = 30_000;
const REAP_PAUSE_MS = 200;

export async function isFrozen(cgroups: HostFacts['cgroups'], container: RunningContainer): Promise<boolean> {
  const legacy = container.groups.legacy.get('freezer');
  if (cgroups.controllers.get('freezer')?.version === 'v1' && legacy !== undefined) {
    return (await readGroup(legacy, 'freezer.state')) === 'FROZEN';
  }
  return /^frozen 1$/m.test((await readGroup(container.groups.unified, 'cgroup.events')) ?? '');
}

export async function setFrozen(cgroups: HostFacts['cgroups'], container: RunningContainer, frozen: boolean): Promise<void> {
  const legacy = container.groups.legacy.get('freezer');
  const v1 = cgroups.controllers.get('freezer')?.version === 'v1' && legacy !== undefined;
  if (v1) await writeGroup(legacy, 'freezer.state', frozen ? 'FROZEN' : 'THAWED');
  else if (container.groups.unified !== undefined) await writeGroup(container.groups.unified, 'cgroup.freeze', frozen ? '1' : '0');
  else throw new Fault('internal', 'The host has no freezer');
  for (const deadline = Date.now() + FREEZE_WAIT_MS; (await isFrozen(cgroups, container)) !== frozen; await pause(FREEZE_POLL_MS)) {
    if (Date.now() <= deadline) continue;
    // A freeze that completes later would halt an instance that the daemon reports as running.
    if (frozen && v1) await writeGroup(legacy, 'freezer.state', 'THAWED');
    else if (frozen && container.groups.unified !== undefined) await writeGroup(container.groups.unified, 'cgroup.freeze', '0');
    throw new Fault('internal', `Failed to ${frozen ? 'freeze' : 'unfreeze'} the instance in time`);
  }
}

export async function killInit(sidecarPath: string, container: RunningContainer): Promise<void> {
  signalProcess(container.record.init, 'SIGKILL');
  // cgroup 1 delivers even SIGKILL only to thawed processes. On cgroup 2, our helpers in the container's group would stay frozen.
  const [freezer, { unified }] = [container.groups.legacy.get('freezer'), container.groups];
  if (freezer !== undefined) await writeGroup(freezer, 'freezer.state', 'THAWED').catch(ignoreGone);
  else if (unified !== undefined) await writeGroup(unified, 'cgroup.freeze', '0').catch(ignoreGone);
  // Any other cgroup is the host's own.
  if (freezer !== undefined && /\/lxc\.payload\.[^/]+$/.test(freezer)) await reapFrozen(sidecarPath, container, freezer);
}

/** The guest may have frozen cgroups of its own, and can freeze more until its last process is killed. */
async function reapFrozen(sidecarPath: string, { record, ended }: RunningContainer, freezer: string): Promise<void> {
  for (const deadline = Date.now() + KILL_WAIT_MS; Date.now() < deadline && isRunning(record.init);) {
    await Promise.race([ended, pause(REAP_PAUSE_MS)]);
    if (isRunning(record.init)) await runOk([sidecarPath, 'reap', freezer]);
  }
}
