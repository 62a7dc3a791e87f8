import { join } from 'node:path';
import type { Socket } from 'node:net';
import { conflict, Fault } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { isPresent } from '../../../host/files/if-present.js';
import { giveCoreGroup } from '../../../host/kernel/core-scheduling.js';
import { oomPriorityOf, writeOomScore } from '../../../host/programs/oom-score.js';
import { descriptorOf } from '../../../host/sockets/peer-credentials.js';
import { AGENT_TEMPLATES } from '../../../image/template/templates.js';
import type { InstanceHandle } from '../../driver.js';
import type { LiveConnect } from '../../capabilities/live-migration.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import type { VmNicSpec } from '../../spec/nic.js';
import { pciSpecs } from '../../spec/host-device.js';
import { requireSameCpu } from '../hardware/cpu-flags.js';
import { cpusAtBoot } from '../hardware/cpu-topology.js';
import { receiveDisks } from '../migration/disk-mirror.js';
import { lacksSecureBootKeys } from '../firmware/firmware.js';
import { nvramAtStart, renewNvramIfAsked } from '../firmware/nvram/nvram-file.js';
import type { AgentDevices } from '../guest-agents.js';
import { hardwareFor, hardwareToResume } from '../hardware/guest-hardware.js';
import { memoryOf } from '../hardware/vm-memory.js';
import { queuesFor, savedQueues } from '../devices/qemu-nics.js';
import { catchUpLimits, setFirstLimits } from '../hotplug/live-limits.js';
import { Hotplug } from '../hotplug/hotplug.js';
import { type ArrivingState } from '../migration/live-transfer.js';
import { invalidateChanges, resumeChanges } from '../nbd/change-handover.js';
import { lockMemory } from '../hotplug/live-passthrough.js';
import { FIRST_DESCRIPTOR, filesOf, prepareDirectories, type StartedVm, startVm, type StartParts } from '../process/vm-start.js';
import { serveTpm } from '../devices/vm-tpm.js';
import { type CommandLine } from '../command-line/qemu-config.js';
import { OperatorStages } from '../command-line/raw-commands.js';
import { receiveMemory, type StateFile } from '../migration/saved-state.js';
import { serveConfig, serveDirectories } from '../devices/shared-directories.js';
import { checkSavedSettings, recordSettings } from '../process/start-settings.js';
import { closeSync } from '../../../host/lanes/blocking.js';
import { rm } from '../../../host/lanes/files.js';

import type { QemuRuntime } from './qemu-runtime.js';
import { makeRoomFor } from '../../lease/member-files.js';

/** Boots a VM, or resumes it from saved state. @param accept For a live migration: the VM stays paused. */
export async function launch(
  runtime: QemuRuntime,
  spec: VmSpec,
  signal: AbortSignal,
  saved: StateFile | ArrivingState | undefined,
  accept?: LiveConnect,
): Promise<InstanceHandle> {
  const host = await runtime.usableHost(spec);
  if ((await runtime.vms.find(spec)) !== undefined) throw conflict('The instance is already running', coded('instance-started'));
  const file = saved !== undefined && 'path' in saved ? saved : undefined;
  const changedLimits = checkSavedSettings(file?.settings ?? {}, spec);
  makeRoomFor(runtime.paths.runDir, spec.key);
  try {
    await prepareDirectories(runtime.paths, spec);
    const { folder } = filesOf(runtime.paths, spec.key);
    await recordSettings(folder, spec);
    if (accept !== undefined) {
      await runtime.markMoving(spec);
      await invalidateChanges(runtime.changes, spec.disks);
    }
    if (saved === undefined) await renewNvramIfAsked(spec);
    const stages = new OperatorStages(spec, runtime.events?.atStage, nvramAtStart(spec, saved !== undefined));
    const parts = { host, layout: saved?.layout, changed: (argv: CommandLine) => stages.config(argv) };
    const { process, argv, failure, agent } = await startQemu(runtime, spec, parts, saved?.isArriving);
    const vm = await runtime.vms.started(spec, process);
    if (vm === undefined) throw await failure();
    giveCoreGroup(process.pid);
    if (saved === undefined) vm.isNew();
    // The agent applies templates at every boot, and reboots after those of cloud-init.
    vm.needsNewProcess = saved !== undefined || (await isPresent(join(spec.volumePath, AGENT_TEMPLATES)));
    await stages.run('early', vm.monitor, argv);
    await requireSameCpu(vm.monitor, saved?.layout.topology.flags);
    await setFirstLimits(vm, spec, host);
    if (oomPriorityOf(spec.config) !== 0) await writeOomScore(process.pid, oomPriorityOf(spec.config));
    await runtime.proxies.follow(spec.key, spec.proxies);
    const devices = saved !== undefined && 'disks' in saved ? saved.disks : [];
    const load = async (): Promise<void> => (saved === undefined ? undefined : receiveMemory(vm.monitor, saved, signal));
    await (accept === undefined ? load() : receiveDisks(spec, { devices, accept, signal }, load));
    if (signal.aborted) throw new Fault('internal', 'The start was cancelled');
    if (accept !== undefined) {
      vm.hasArrived();
      return { pid: process.pid };
    }
    for (const usb of spec.usbs) await new Hotplug(vm.monitor, false).addUsb(usb);
    for (const nic of spec.nics) if (nic.isDisconnected === true) await new Hotplug(vm.monitor, false).setLink(nic);
    if (pciSpecs(spec).length > 0) await lockMemory(process.pid);
    await catchUpLimits(vm.monitor, spec, host, changedLimits);
    await resumeChanges(runtime.changes, vm.monitor, folder, spec);
    await stages.run('pre-start', vm.monitor, argv);
    if (file !== undefined) {
      await vm.lostDisks.catchUp();
      await rm(file.path);
    }
    await vm.monitor.run('cont');
    await stages.run('post-start', vm.monitor, argv);
    if (saved !== undefined && agent !== undefined) await runtime.links.restore(vm, spec, agent);
    return { pid: process.pid, isEmulated: host.accelerator === 'tcg', lacksSecureBootKeys: await lacksSecureBootKeys(spec) };
  } catch (error) {
    await runtime.vms.abandon(spec);
    await runtime.release(spec);
    throw error;
  }
}

/** Creates the NICs, passthrough devices and helper processes, and starts QEMU with them. */
async function startQemu(
  runtime: QemuRuntime,
  spec: VmSpec,
  parts: Pick<StartParts, 'host' | 'layout' | 'changed'>,
  isArriving = false,
): Promise<StartedVm & { readonly agent: AgentDevices | undefined }> {
  const helpers = runtime.helpersOf(spec);
  const { host, layout } = parts;
  await helpers.limit(cpusAtBoot(spec), memoryOf(spec, host));
  const hardware = layout === undefined ? hardwareFor(spec, host) : hardwareToResume(layout.hardware, host);
  const queuesAtBoot = (nic: VmNicSpec): number => (spec.bootsAsFirstRelease === true ? 1 : queuesFor(nic, cpusAtBoot(spec)));
  const queuesOf = (nic: VmNicSpec): number => (layout === undefined ? queuesAtBoot(nic) : savedQueues(nic, layout));
  const making = runtime.nicsOf(spec).make(spec.nics, {
    isInKernel: host.hasVhostNet,
    firstDescriptor: FIRST_DESCRIPTOR,
    queuesOf,
    isArriving,
  });
  const preparing = runtime.agents?.prepare(spec);
  // If one fails, the other has to end before the cleanup.
  await Promise.allSettled([making, preparing]);
  const { nics, descriptors } = await making;
  let tpmSocket: Socket | undefined;
  try {
    const agent = await preparing;
    const functions = await runtime.functionsOf(spec).take(pciSpecs(spec));
    const shares = await serveDirectories(helpers, spec.mounts);
    const configSocket = agent === undefined || layout !== undefined ? undefined : await serveConfig(helpers, spec, agent.folder);
    tpmSocket = await serveTpm(helpers, spec, { runFolder: filesOf(runtime.paths, spec.key).folder, isArriving });
    const tpm = tpmSocket === undefined ? undefined : { device: spec.tpms[0] ?? '', descriptor: FIRST_DESCRIPTOR + descriptors.length };
    const given = [...descriptors, ...(tpmSocket === undefined ? [] : [descriptorOf(tpmSocket)])];
    const made = { hardware, agent, configSocket, nics, functions, shares, tpm, descriptors: given };
    return { ...(await startVm(runtime.paths, spec, { ...parts, ...made })), agent };
  } finally {
    tpmSocket?.destroy();
    for (const descriptor of descriptors) closeSync(descriptor);
  }
}
