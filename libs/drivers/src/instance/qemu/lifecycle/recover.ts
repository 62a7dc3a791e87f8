import type { InstanceHandle, InstanceRef } from '../../driver.js';
import { endVm } from '../process/vm-end.js';
import { filesOf } from '../process/vm-start.js';
import { STANDING_STILL, statusOf, UNFINISHED } from '../process/vm-status.js';
import { isHeld, wasEnding } from '../nbd/change-handover.js';
import { endSnapshot } from '../nbd/snapshot-server.js';
import { RunningVm } from '../process/running-vm.js';
import { cancelTransfer } from '../migration/saved-state.js';
import { GuestMarks } from '../../lease/guest-marks.js';

import type { QemuRuntime } from './qemu-runtime.js';

/** Finds a VM that an earlier daemon started, and recovers what that daemon left unfinished. */
export async function recoverVm(runtime: QemuRuntime, ref: InstanceRef): Promise<InstanceHandle | undefined> {
  const vm = await runtime.vms.findAgain(ref);
  if (vm === undefined) return undefined;
  if (!(vm instanceof RunningVm)) return { pid: vm.pid, isUnresponsive: true };
  vm.id = ref.id;
  // Its monitor answers only when the lease is back, and the lease may be waiting for the end of this VM.
  if (new GuestMarks(runtime.paths.runDir, ref.key).isHeldByFence) return { pid: vm.process.pid, isUnresponsive: true };
  const { folder } = filesOf(runtime.paths, ref.key);
  await endSnapshot(vm.monitor, folder);
  const status = await statusOf(vm);
  // The guest has ended, and QEMU has waited for a daemon to save its dirty bitmaps.
  if (wasEnding(folder) || (status === 'shutdown' && isHeld(folder))) {
    vm.isSilent = true;
    await vm.quit();
    await endVm(vm);
    return undefined;
  }
  // Its daemon died while it copied the memory. One that was moving may run elsewhere: the daemon decides later.
  if (STANDING_STILL.has(status) && !(await runtime.isMoving(ref))) {
    const wasCopied = (await cancelTransfer(vm.monitor)) || status === 'postmigrate';
    if (wasCopied) await vm.monitor.run('cont');
  }
  if (!UNFINISHED.has(status)) {
    await Promise.all([vm.health.look(), vm.lostDisks.catchUp()]);
    return { pid: vm.process.pid, ...(vm.health.isFailing ? { isFailing: true } : {}) };
  }
  // Its daemon died while it started: the guest has not run a single instruction.
  vm.isSilent = true;
  await endVm(vm);
  return undefined;
}
