/** The driver's steps of a live migration; see `LiveMoving`. */
import type { InstanceHandle, InstanceRef } from '../../driver.js';
import type { LiveConnect, LiveOrder, LocalCopyOrder, ResumeOrder } from '../../capabilities/live-migration.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { bytesOfDisks, DiskMirrors, endMirrors } from '../migration/disk-mirror.js';
import { LiveDeadline } from '../migration/live-deadline.js';
import { announceVm, MEMORY, receiveState, sendState } from '../migration/live-transfer.js';
import { endVm } from '../process/vm-end.js';
import { memoryOf, presentMemory } from '../hardware/vm-memory.js';
import { filesOf } from '../process/vm-start.js';
import { keepArrivedTpm } from '../devices/vm-tpm.js';
import { copyDisks, followNvram, recoverDisks } from '../block/disk-switch.js';
import { missesWritesToModules } from '../command-line/qemu-config.js';
import { cancelTransfer } from '../migration/saved-state.js';
import { refusePendingChanges } from '../process/start-settings.js';
import { mkdir } from '../../../host/lanes/files.js';

import { launch } from './launch.js';
import type { QemuRuntime } from './qemu-runtime.js';
import { whileSavable } from './savable.js';

export async function sendLive(
  runtime: QemuRuntime,
  spec: VmSpec,
  connect: LiveConnect,
  { disks, onProgress, ...order }: LiveOrder,
): Promise<void> {
  const deadline = new LiveDeadline(connect, order.signal);
  const { signal } = deadline;
  const vm = await runtime.vms.require(spec);
  const { monitor } = vm;
  const { folder } = filesOf(runtime.paths, spec.key);
  // Before the disks are sent, which takes long.
  await refusePendingChanges(folder, spec);
  await runtime.markMoving(spec);
  const mirrors = new DiskMirrors(monitor, vm.process.pid);
  try {
    const connection = await deadline.connect(MEMORY);
    await announceVm(monitor, connection, disks);
    await deadline.limit('disk', await bytesOfDisks(spec, disks), () =>
      mirrors.begin(spec, deadline.connect, { disks, signal, onProgress }),
    );
    await whileSavable(runtime, vm, spec, async () => {
      if (missesWritesToModules(await runtime.usableHost(spec)) && (await presentMemory(monitor)).slots?.modules.length)
        await monitor.run('stop');
      const send = (): Promise<void> => sendState(monitor, connection, { folder, signal, beforeLast: () => mirrors.finish() });
      await deadline.limit('memory', memoryOf(spec, await runtime.usableHost(spec)), send);
    });
  } catch (error) {
    await endMirrors(monitor);
    await runtime.unmarkMoving(spec);
    throw error;
  }
}

export async function receiveLive(runtime: QemuRuntime, spec: VmSpec, accept: LiveConnect, signal: AbortSignal): Promise<void> {
  await mkdir(runtime.paths.runDir, { recursive: true });
  await receiveState(await accept(MEMORY), runtime.paths.runDir, (arriving) => launch(runtime, spec, signal, arriving, accept));
}

export async function copyLive(runtime: QemuRuntime, spec: VmSpec, after: VmSpec, order: LocalCopyOrder): Promise<void> {
  const vm = await runtime.vms.require(spec);
  const { folder } = filesOf(runtime.paths, spec.key);
  await refusePendingChanges(folder, spec);
  await runtime.markMoving(spec);
  await runtime.helpersOf(spec).confinement.follow(after);
  await copyDisks(vm.monitor, new DiskMirrors(vm.monitor, vm.process.pid), after, order);
  // The directory with the agent is the former volume's until then.
  vm.needsNewProcess = true;
}

export async function endLocally(runtime: QemuRuntime, ref: InstanceRef): Promise<void> {
  const vm = await runtime.vms.find(ref);
  if (vm === undefined) return;
  vm.isSilent = true;
  await endVm(vm);
  await runtime.release(ref);
}

export async function resumeLocally(runtime: QemuRuntime, spec: VmSpec, order?: ResumeOrder): Promise<InstanceHandle | undefined> {
  const vm = await runtime.vms.find(spec);
  if (vm === undefined) return undefined;
  if (!vm.takeArrival()) {
    if (!(await runtime.isMoving(spec))) return { pid: vm.process.pid };
    await cancelTransfer(vm.monitor);
    await endMirrors(vm.monitor);
    await recoverDisks(vm.monitor, spec.volumePath);
  }
  await vm.monitor.run('cont');
  await vm.lostDisks.catchUp();
  await keepArrivedTpm(spec);
  await runtime.nicsOf(spec).arrive();
  if (order?.wasBorrowed === true) await followNvram(vm.monitor, vm.process.pid, spec);
  await runtime.unmarkMoving(spec);
  void runtime.links.restore(vm, spec);
  return { pid: vm.process.pid };
}
