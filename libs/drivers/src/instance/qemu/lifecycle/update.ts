import { Undo } from '@incus/base/undo.js';
import { oomPriorityOf, writeOomScore } from '../../../host/programs/oom-score.js';
import { diskChanges, mountChanges } from '../../spec/device-changes.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { cpusAtBoot } from '../hardware/cpu-topology.js';
import { memoryOf } from '../hardware/vm-memory.js';
import { changeLimits } from '../hotplug/live-limits.js';
import { changeDisks, Hotplug } from '../hotplug/hotplug.js';
import { changeShares } from '../hotplug/live-shares.js';
import { changeHardware } from '../hotplug/live-passthrough.js';
import { filesOf, readyWhileRunning } from '../process/vm-start.js';
import { invalidateChanges } from '../nbd/change-handover.js';
import { isExported } from '../nbd/snapshot-server.js';

import type { QemuRuntime } from './qemu-runtime.js';

/** Applies a changed configuration to a running VM. A failure undoes all steps. */
export async function updateVm(runtime: QemuRuntime, before: VmSpec, after: VmSpec): Promise<void> {
  const vm = await runtime.vms.require(after);
  const host = await runtime.usableHost(after);
  const live = new Hotplug(vm.monitor, host.hasVhostNet, after.config);
  // Some changes, such as those of firmware and boot order, take effect only in a new QEMU.
  vm.needsNewProcess = true;
  await Undo.run(async (undo) => {
    await runtime.helpersOf(after).confinement.follow(after);
    undo.add('restore raw.apparmor', () => runtime.helpersOf(before).confinement.follow(before));
    const disks = diskChanges(before.disks, after.disks);
    await invalidateChanges(runtime.changes, disks.added);
    await changeDisks(live, disks, readyWhileRunning(runtime.paths, after), undo);
    // QEMU cannot resize an exported disk: a custom volume that has grown waits for the next update.
    if (!isExported(filesOf(runtime.paths, after.key).folder)) await live.growDisks(after.disks);
    const shares = mountChanges(before.mounts, after.mounts);
    await changeShares({ live, helpers: runtime.helpersOf(after), folder: filesOf(runtime.paths, after.key).folder }, shares, undo);
    if (shares.removed.length + shares.added.length > 0) await runtime.agents?.followMounts(after);
    await runtime.nicsOf(after).change(before.nics, after.nics, live, undo);
    await changeHardware({ live, functions: runtime.functionsOf(after), pid: vm.process.pid }, before, after, undo);
    undo.add('restore proxies', () => runtime.proxies.follow(after.key, before.proxies));
    await runtime.proxies.follow(after.key, after.proxies);
    if (before.config['security.guestapi'] !== after.config['security.guestapi']) {
      const isReady = await runtime.links.isUp(vm, after);
      undo.add('restore security.guestapi', async () => runtime.agents?.followGuestApi(before, isReady));
      await runtime.agents?.followGuestApi(after, isReady);
    }
    const [oldScore, score] = [oomPriorityOf(before.config), oomPriorityOf(after.config)];
    if (score !== oldScore) {
      await writeOomScore(vm.process.pid, score);
      undo.add('restore the OOM priority', () => writeOomScore(vm.process.pid, oldScore));
    }
    await changeLimits(vm, host, [before, after], undo);
    await runtime.helpersOf(after).limit(cpusAtBoot(after), memoryOf(after, host));
  });
}
