import { Fault } from '@incus/base/fault.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { boundDevice } from '../../spec/host-device.js';
import { Hotplug } from '../hotplug/hotplug.js';
import { filesOf } from '../process/vm-start.js';
import { STANDING_STILL, statusOf } from '../process/vm-status.js';
import { refuseWhileExported } from '../nbd/snapshot-server.js';
import { RunningVm } from '../process/running-vm.js';
import { refusePendingChanges } from '../process/start-settings.js';

import type { QemuRuntime } from './qemu-runtime.js';

/**
 * Removes the devices that QEMU cannot save, and runs `work`. If that fails, the guest resumes.
 * @returns A function that resumes the guest, or freezes it again if it was frozen.
 */
export async function whileSavable(
  runtime: QemuRuntime,
  vm: RunningVm,
  spec: VmSpec,
  work: () => Promise<void>,
): Promise<() => Promise<void>> {
  const { folder } = filesOf(runtime.paths, spec.key);
  refuseWhileExported(folder);
  await refusePendingChanges(folder, spec);
  const bound = spec.mounts[0]?.device ?? boundDevice(spec);
  if (bound !== undefined)
    throw new Fault(
      'invalid',
      `The state of an instance with shared directories or passthrough devices cannot be saved: remove device "${bound}" first`,
    );
  const wasFrozen = STANDING_STILL.has(await statusOf(vm));
  const resume = async (): Promise<void> => {
    await vm.monitor.run('cont');
    await runtime.links.restore(vm, spec);
    if (wasFrozen) await vm.monitor.run('stop');
  };
  try {
    // Even a frozen guest has to run to release the devices.
    await vm.monitor.run('cont');
    await new Hotplug(vm.monitor, false).removeUnsavable();
    await work();
    return resume;
  } catch (error) {
    // The first failure says more.
    await resume().catch(() => undefined);
    throw error;
  }
}
