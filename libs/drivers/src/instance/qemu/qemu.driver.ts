import { closeSync } from 'node:fs';
import { mkdir, readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Socket } from 'node:net';
import type { Duplex, Readable } from 'node:stream';
import { isTrueOrEmpty } from '@incus/api/values/go-text.js';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import { conflict, Fault } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { ifPresent, isPresent } from '../../host/if-present.js';
import { descriptorOf } from '../../host/peer-credentials.js';
import { connectToSocket } from '../../host/unix-connection.js';
import { AGENT_TEMPLATES } from '../../image/templates.js';
import { clearConsoleLog, readConsoleLog } from '../console-log.js';
import type { HostCpu, RunningCpu } from '../capabilities/cpu-features.js';
import { diskChanges, mountChanges } from '../spec/device-changes.js';
import type { DriverEvents, DriverProbe, InstanceDriver, InstanceHandle, InstanceRef } from '../driver.js';
import type { GraphicalConsole } from '../capabilities/graphical-console.js';
import type { GuestConnecting, GuestEvent, GuestServing } from '../capabilities/guest-connections.js';
import type { LiveConnect, LiveMoving, LiveOrder } from '../capabilities/live-migration.js';
import type { InstanceFigures, MeasuredInstance, Measuring } from '../capabilities/measuring.js';
import type { MemoryDumping } from '../capabilities/memory-dump.js';
import type { StateKeeping } from '../capabilities/state-keeping.js';
import type { ConsoleSession, ExecRequest, ExecSession } from '../sessions.js';
import type { VmSpec } from '../spec/instance-spec.js';
import type { VmNicSpec } from '../spec/nic.js';
import { boundDevice, pciSpecs } from '../spec/host-device.js';
import type { NbdAccess } from '../capabilities/nbd.js';
import { Proxies } from '../proxies/proxies.js';
import { AgentLinks } from './hotplug/agent-links.js';
import { hostCpuOf, requireSameCpu } from './hardware/cpu-flags.js';
import { cpusAtBoot, runningCpuOf } from './hardware/cpu-topology.js';
import { bytesOfDisks, DiskMirrors, endMirrors, receiveDisks } from './migration/disk-mirror.js';
import { lacksSecureBootKeys } from './firmware/firmware.js';
import type { AgentDevices, GuestAgents } from './guest-agents.js';
import { hardwareFor, hardwareToResume } from './hardware/guest-hardware.js';
import { queuesFor, savedQueues } from './devices/qemu-nics.js';
import { checkImageRequirements } from './process/image-requirements.js';
import { catchUpLimits, changeLimits, setFirstLimits } from './hotplug/live-limits.js';
import { KnownVms, notRunning } from './process/known-vms.js';
import { changeDisks, Hotplug } from './hotplug/hotplug.js';
import { LiveDeadline } from './migration/live-deadline.js';
import { changeShares } from './hotplug/live-shares.js';
import { announceVm, type ArrivingState, MEMORY, receiveState, sendState } from './migration/live-transfer.js';
import { endVm } from './process/vm-end.js';
import { changeHardware, lockMemory } from './hotplug/live-passthrough.js';
import { HelperProcesses } from './host/helper-processes.js';
import { memoryOf, presentMemory, requireEnoughMemory, unreleasedMemory } from './hardware/vm-memory.js';
import { VmNics } from './hotplug/vm-nics.js';
import {
  FIRST_DESCRIPTOR,
  filesOf,
  prepareDirectories,
  type QemuPaths,
  readyWhileRunning,
  reasonIn,
  type StartedVm,
  startVm,
  type StartParts,
} from './process/vm-start.js';
import { hostFigures } from './process/vm-metrics.js';
import { hostState, namedForHost, type SeenVm } from './process/vm-state.js';
import { keepArrivedTpm, serveTpm } from './devices/vm-tpm.js';
import { copyDisks, settleDisks } from './block/disk-switch.js';
import { liveObstacle } from './migration/live-obstacle.js';
import { STANDING_STILL, statusOf, UNFINISHED } from './process/vm-status.js';
import { dumpMemory } from './process/memory-dump.js';
import { qemuNbdAccess } from './qemu-nbd-access.js';
import { endSnapshot, isExported, refuseWhileExported } from './nbd/snapshot-server.js';
import { nvramFile } from './firmware/nvram/nvram-file.js';
import { PciPassthrough } from './devices/pci-passthrough.js';
import { type CommandLine, missesWritesToModules, SOCKETS } from './command-line/qemu-config.js';
import { lookAtQemu, type QemuHost } from './host/qemu-host.js';
import { OperatorStages } from './command-line/raw-commands.js';
import { RunningVm } from './process/running-vm.js';
import { cancelTransfer, openState, receiveMemory, type StateFile, writeThen } from './migration/saved-state.js';
import { takeScreenshot } from './process/screenshot.js';
import { serveConfig, serveDirectories } from './devices/shared-directories.js';
import { checkSavedSettings, noteSettings, refusePendingChanges } from './process/start-settings.js';
import type { GuestProblem, MemoryShortfall } from '../guest-reports.js';
import type { GuestWatching } from '../capabilities/guest-watching.js';
import { refuseWrappedDisks } from './devices/wrapped-disks.js';

/** In the folder of run files, while the instance moves, at both ends. */
const MOVING = 'moving';

/** The first press of the power button only wakes the screen of an idle Windows. */
const SECOND_PRESS_MS = 500;

/**
 * Virtual machines on the distribution's QEMU.
 *
 * 1. QEMU belongs to no one: it outlives the daemon, which finds it again by its run record and its sockets.
 * 2. The end of a machine is the end of its process.
 * 3. A guest that reboots does so within its QEMU, unless something was changed that needs a new one.
 */
export class QemuDriver
  implements InstanceDriver<VmSpec>, GraphicalConsole, GuestConnecting, Measuring, StateKeeping, LiveMoving, MemoryDumping, GuestWatching
{
  readonly type = 'virtual-machine';
  readonly nvram = nvramFile;
  readonly nbd: NbdAccess;
  private host: QemuHost | undefined;
  private events: DriverEvents | undefined;
  private readonly machines: KnownVms;
  private readonly proxies: Proxies;
  private readonly links: AgentLinks;

  /**
   * @param agents Undefined: guests are reached by their consoles and networks only.
   * @param architecture Of all guests. Default: that of the host.
   */
  constructor(
    private readonly paths: QemuPaths,
    private readonly agents: GuestAgents | undefined,
    private readonly architecture?: string,
  ) {
    this.links = new AgentLinks(paths, agents);
    // Those of virtual machines are rules: there is no process to wait for.
    this.proxies = new Proxies(paths, () => Promise.resolve());
    this.machines = new KnownVms(paths, {
      reset: (ref) => this.agents?.disconnect(ref),
      failing: (ref, isFailing) => this.events?.failing?.(ref, isFailing),
      problem: (ref, problem) => this.events?.problem?.(ref, problem),
      diskLost: (ref, loss, concerns) => this.events?.diskLost?.(ref, loss, concerns),
      stopped: (ref, target) => this.events?.stopped(ref, target),
    });
    this.nbd = qemuNbdAccess(paths, this.machines);
  }

  async probe(): Promise<DriverProbe> {
    const { reason, version, accelerator, hasSpice } = (this.host = await lookAtQemu(this.architecture));
    return { usable: reason === '', reason, version, features: { kvm: accelerator === 'kvm', spice: hasSpice } };
  }

  async open(events: DriverEvents): Promise<void> {
    this.events = events;
  }

  async close(): Promise<void> {
    this.events = undefined;
    this.machines.close();
    this.agents?.close();
  }

  async start(spec: VmSpec, signal: AbortSignal): Promise<InstanceHandle> {
    checkImageRequirements(spec);
    refuseWrappedDisks(spec.disks);
    requireEnoughMemory(spec, await this.usableHost(spec));
    return this.launch(spec, signal, undefined);
  }

  async startFromState(spec: VmSpec, path: string, signal: AbortSignal): Promise<InstanceHandle> {
    const saved = openState(path);
    try {
      return await this.launch(spec, signal, saved);
    } finally {
      closeSync(saved.descriptor);
    }
  }

  async saveState(spec: VmSpec, path: string, signal: AbortSignal, record: () => Promise<void>): Promise<void> {
    const machine = await this.machines.require(spec);
    await this.savable(machine, spec, () => writeThen(machine.monitor, spec, { path, signal, next: record }));
    await endVm(machine);
  }

  async copyState(spec: VmSpec, path: string, signal: AbortSignal, meanwhile: () => Promise<void>): Promise<void> {
    const machine = await this.machines.require(spec);
    const goOn = await this.savable(machine, spec, () => writeThen(machine.monitor, spec, { path, signal, next: meanwhile }));
    await goOn();
  }

  async hostCpu(): Promise<HostCpu | undefined> {
    return hostCpuOf((this.host ??= await lookAtQemu(this.architecture)));
  }

  async runningCpu(spec: VmSpec): Promise<RunningCpu> {
    return runningCpuOf((await this.machines.require(spec)).monitor, await this.usableHost(spec));
  }

  readonly liveObstacle = liveObstacle;

  async sendLive(spec: VmSpec, connect: LiveConnect, { disks, onProgress, ...order }: LiveOrder): Promise<void> {
    const deadline = new LiveDeadline(connect, order.signal);
    const { signal } = deadline;
    const machine = await this.machines.require(spec);
    const { monitor } = machine;
    const { folder } = filesOf(this.paths, spec.key);
    // Before the disks are sent, which takes long.
    await refusePendingChanges(folder, spec);
    await writeFile(join(folder, MOVING), '');
    const mirrors = new DiskMirrors(monitor, machine.process.pid);
    try {
      const connection = await deadline.connect(MEMORY);
      await announceVm(monitor, connection, disks);
      await deadline.limit('disk', await bytesOfDisks(spec, disks), () =>
        mirrors.begin(spec, deadline.connect, { disks, signal, onProgress }),
      );
      await this.savable(machine, spec, async () => {
        if (missesWritesToModules(await this.usableHost(spec)) && (await presentMemory(monitor)).slots?.modules.length)
          await monitor.run('stop');
        const send = (): Promise<void> => sendState(monitor, connection, { folder, signal, beforeLast: () => mirrors.finish() });
        await deadline.limit('memory', memoryOf(spec, await this.usableHost(spec)), send);
      });
    } catch (error) {
      await endMirrors(monitor);
      await rm(join(folder, MOVING), { force: true });
      throw error;
    }
  }

  async receiveLive(spec: VmSpec, accept: LiveConnect, signal: AbortSignal): Promise<void> {
    await mkdir(this.paths.runDir, { recursive: true });
    await receiveState(await accept(MEMORY), this.paths.runDir, (arriving) => this.launch(spec, signal, arriving, accept));
  }

  async copyLive(spec: VmSpec, after: VmSpec, order: LiveOrder): Promise<void> {
    const machine = await this.machines.require(spec);
    const { folder } = filesOf(this.paths, spec.key);
    await refusePendingChanges(folder, spec);
    await writeFile(join(folder, MOVING), '');
    await this.helpersOf(spec).confinement.follow(after);
    await copyDisks(machine.monitor, new DiskMirrors(machine.monitor, machine.process.pid), after, order);
    // The folder with the agent is the former volume's until then.
    machine.needsNewProcess = true;
  }

  async endLocally(ref: InstanceRef): Promise<void> {
    const machine = await this.machines.find(ref);
    if (machine === undefined) return;
    machine.isSilent = true;
    await endVm(machine);
    await this.release(ref);
  }

  async resumeLocally(spec: VmSpec): Promise<InstanceHandle | undefined> {
    const machine = await this.machines.find(spec);
    if (machine === undefined) return undefined;
    if (!machine.takeArrival()) {
      if (!(await this.isMoving(spec))) return { pid: machine.process.pid };
      await cancelTransfer(machine.monitor);
      await endMirrors(machine.monitor);
      await settleDisks(machine.monitor, spec.volumePath);
    }
    await machine.monitor.run('cont');
    await machine.lostDisks.catchUp();
    await keepArrivedTpm(spec);
    await this.nicsOf(spec).arrive();
    await rm(join(filesOf(this.paths, spec.key).folder, MOVING), { force: true });
    void this.links.restore(machine, spec);
    return { pid: machine.process.pid };
  }

  /** Whether the instance may run at another member as well: who settles the move decides. */
  private isMoving({ key }: Pick<InstanceRef, 'key'>): Promise<boolean> {
    return isPresent(join(this.paths.runDir, key, MOVING));
  }

  /** @param accept For a machine that comes from another member: it stands still in the end. */
  private async launch(
    spec: VmSpec,
    signal: AbortSignal,
    saved: StateFile | ArrivingState | undefined,
    accept?: LiveConnect,
  ): Promise<InstanceHandle> {
    const host = await this.usableHost(spec);
    if ((await this.machines.find(spec)) !== undefined) throw conflict('The instance is already running');
    const file = saved !== undefined && 'path' in saved ? saved : undefined;
    const changedLimits = checkSavedSettings(file?.settings ?? {}, spec);
    try {
      await prepareDirectories(this.paths, spec);
      const { folder } = filesOf(this.paths, spec.key);
      await noteSettings(folder, spec);
      if (accept !== undefined) await writeFile(join(folder, MOVING), '');
      const stages = new OperatorStages(spec, this.events?.atStage);
      const parts = { host, layout: saved?.layout, changed: (argv: CommandLine) => stages.config(argv) };
      const { process, argv, failure, agent } = await this.startQemu(spec, parts, saved?.isArriving);
      const machine = await this.machines.started(spec, process);
      if (machine === undefined) throw await failure();
      if (saved === undefined) machine.isNew();
      // The agent applies templates at every boot, and reboots after those of cloud-init.
      machine.needsNewProcess = saved !== undefined || (await isPresent(join(spec.volumePath, AGENT_TEMPLATES)));
      await stages.run('early', machine.monitor, argv);
      await requireSameCpu(machine.monitor, saved?.layout.topology.flags);
      await setFirstLimits(machine, spec, host);
      await this.proxies.follow(spec.key, process, spec.proxies);
      const devices = saved !== undefined && 'disks' in saved ? saved.disks : [];
      const load = async (): Promise<void> => (saved === undefined ? undefined : receiveMemory(machine.monitor, saved, signal));
      await (accept === undefined ? load() : receiveDisks(spec, { devices, accept, signal }, load));
      if (signal.aborted) throw new Fault('internal', 'The start was cancelled');
      if (accept !== undefined) {
        machine.hasArrived();
        return { pid: process.pid };
      }
      for (const usb of spec.usbs) await new Hotplug(machine.monitor, false).addUsb(usb);
      for (const nic of spec.nics) if (nic.isDisconnected === true) await new Hotplug(machine.monitor, false).setLink(nic);
      if (pciSpecs(spec).length > 0) await lockMemory(process.pid);
      await catchUpLimits(machine.monitor, spec, host, changedLimits);
      await stages.run('pre-start', machine.monitor, argv);
      if (file !== undefined) await machine.lostDisks.catchUp();
      if (file !== undefined) await rm(file.path);
      await machine.monitor.run('cont');
      await stages.run('post-start', machine.monitor, argv);
      if (saved !== undefined && agent !== undefined) await this.links.restore(machine, spec, agent);
      return { pid: process.pid, isEmulated: host.accelerator === 'tcg', lacksSecureBootKeys: await lacksSecureBootKeys(spec) };
    } catch (error) {
      await this.machines.abandon(spec);
      await this.release(spec);
      throw error;
    }
  }

  /** With everything that is beside it on the host. */
  private async startQemu(
    spec: VmSpec,
    parts: Pick<StartParts, 'host' | 'layout' | 'changed'>,
    isArriving = false,
  ): Promise<StartedVm & { readonly agent: AgentDevices | undefined }> {
    const helpers = this.helpersOf(spec);
    const { host, layout } = parts;
    const hardware = layout === undefined ? hardwareFor(spec, host) : hardwareToResume(layout.hardware, host);
    const queuesOf = (nic: VmNicSpec): number => (layout === undefined ? queuesFor(nic, cpusAtBoot(spec)) : savedQueues(nic, layout));
    const making = this.nicsOf(spec).make(spec.nics, {
      isInKernel: host.hasVhostNet,
      firstDescriptor: FIRST_DESCRIPTOR,
      queuesOf,
      isArriving,
    });
    const preparing = this.agents?.prepare(spec);
    // Where one fails, the other is over before anything is cleaned up.
    await Promise.allSettled([making, preparing]);
    const { nics, descriptors } = await making;
    let tpmSocket: Socket | undefined;
    try {
      const agent = await preparing;
      const functions = await this.functionsOf(spec).take(pciSpecs(spec));
      const shares = await serveDirectories(helpers, spec.mounts);
      const configSocket = agent === undefined || layout !== undefined ? undefined : await serveConfig(helpers, spec, agent.folder);
      tpmSocket = await serveTpm(helpers, spec, { runFolder: filesOf(this.paths, spec.key).folder, isArriving });
      const tpm = tpmSocket === undefined ? undefined : { device: spec.tpms[0] ?? '', descriptor: FIRST_DESCRIPTOR + descriptors.length };
      const given = [...descriptors, ...(tpmSocket === undefined ? [] : [descriptorOf(tpmSocket)])];
      const made = { hardware, agent, configSocket, nics, functions, shares, tpm, descriptors: given };
      return { ...(await startVm(this.paths, spec, { ...parts, ...made })), agent };
    } finally {
      tpmSocket?.destroy();
      for (const descriptor of descriptors) closeSync(descriptor);
    }
  }

  async recover(ref: InstanceRef): Promise<InstanceHandle | undefined> {
    const machine = await this.machines.findAgain(ref);
    if (machine === undefined) return undefined;
    if (!(machine instanceof RunningVm)) return { pid: machine.pid, isUnresponsive: true };
    machine.id = ref.id;
    await endSnapshot(machine.monitor, filesOf(this.paths, ref.key).folder);
    const status = await statusOf(machine);
    // Its daemon died while it copied the memory. One that was moving may run elsewhere: whoever settles the move decides.
    if (STANDING_STILL.has(status) && !(await this.isMoving(ref))) {
      const wasCopied = (await cancelTransfer(machine.monitor)) || status === 'postmigrate';
      if (wasCopied) await machine.monitor.run('cont');
    }
    if (!UNFINISHED.has(status)) {
      await Promise.all([machine.health.look(), machine.lostDisks.catchUp()]);
      return { pid: machine.process.pid, ...(machine.health.isFailing ? { isFailing: true } : {}) };
    }
    // Its daemon died while it started: the guest has not run a single instruction.
    machine.isSilent = true;
    await endVm(machine);
    return undefined;
  }

  async requestShutdown(spec: VmSpec): Promise<void> {
    const { monitor } = await this.machines.require(spec);
    if (await this.isFrozen(spec)) await this.unfreeze(spec);
    await monitor.run('system_powerdown');
    // Best effort: the guest may have powered off by then.
    setTimeout(() => void monitor.run('system_powerdown').catch(() => undefined), SECOND_PRESS_MS).unref();
  }

  async kill(spec: VmSpec): Promise<void> {
    await this.machines.kill(spec);
  }

  async release({ id, key }: InstanceRef): Promise<void> {
    if (this.machines.has(key)) throw new Fault('internal', 'The instance is still running');
    await this.agents?.release({ id, key });
    await this.proxies.end(key);
    await this.nicsOf({ key }).clear();
    await this.functionsOf({ key }).giveBack();
    await this.helpersOf({ key }).end();
    await this.helpersOf({ key }).confinement.unload();
    await rm(join(this.paths.runDir, key), { recursive: true, force: true });
  }

  async forget(ref: InstanceRef): Promise<void> {
    await this.release(ref);
    await rm(join(this.paths.logDir, ref.key), { recursive: true, force: true });
  }

  async freeze(spec: VmSpec): Promise<void> {
    await (await this.machines.require(spec)).monitor.run('stop');
  }

  async unfreeze(spec: VmSpec): Promise<void> {
    if (await this.isMoving(spec)) throw new Fault('unavailable', 'The instance is being moved');
    await (await this.machines.require(spec)).monitor.run('cont');
  }

  async resumeHalted(spec: VmSpec): Promise<GuestProblem | undefined> {
    if (await this.isMoving(spec)) throw new Fault('unavailable', 'The instance is being moved');
    return (await this.machines.require(spec)).health.resume();
  }

  async unreleasedMemory(spec: VmSpec): Promise<MemoryShortfall | undefined> {
    return unreleasedMemory((await this.machines.require(spec)).monitor, spec, await this.usableHost(spec));
  }

  async announceDiskSize(ref: InstanceRef, device: string, path: string): Promise<boolean> {
    const { monitor } = await this.machines.require(ref);
    return !isExported(filesOf(this.paths, ref.key).folder) && new Hotplug(monitor, false).announceSize(device, path);
  }

  async isFrozen(ref: InstanceRef): Promise<boolean> {
    const machine = await this.machines.find(ref);
    if (machine === undefined) return false;
    return STANDING_STILL.has(await statusOf(machine));
  }

  async state(spec: VmSpec, handle: InstanceHandle): Promise<Omit<InstanceState, 'status' | 'status_code' | 'disk'>> {
    const machine = await this.machines.require(spec);
    const seen = await hostState(await this.seen(machine, spec, handle));
    // A guest or a QEMU that hangs costs what only the guest knows.
    const isThere = this.agents !== undefined && (await this.links.isUp(machine, spec).catch(() => false));
    const told = isThere ? await this.agents?.state(spec).catch(() => undefined) : undefined;
    return told === undefined ? seen : { ...seen, ...told, network: namedForHost(told.network, spec) };
  }

  async update(before: VmSpec, after: VmSpec): Promise<void> {
    const machine = await this.machines.require(after);
    const host = await this.usableHost(after);
    const live = new Hotplug(machine.monitor, host.hasVhostNet, after.config);
    // Some changes, such as those of firmware and boot order, take effect only then.
    machine.needsNewProcess = true;
    await Undo.run(async (undo) => {
      await this.helpersOf(after).confinement.follow(after);
      undo.add('restore raw.apparmor', () => this.helpersOf(before).confinement.follow(before));
      await changeDisks(live, diskChanges(before.disks, after.disks), readyWhileRunning(this.paths, after), undo);
      // QEMU cannot resize an exported disk: a custom volume that has grown waits for the next update.
      if (!isExported(filesOf(this.paths, after.key).folder)) await live.growDisks(after.disks);
      const shares = mountChanges(before.mounts, after.mounts);
      await changeShares({ live, helpers: this.helpersOf(after), folder: filesOf(this.paths, after.key).folder }, shares, undo);
      if (shares.removed.length + shares.added.length > 0) await this.agents?.followMounts(after);
      await this.nicsOf(after).change(before.nics, after.nics, live, undo);
      await changeHardware({ live, functions: this.functionsOf(after), pid: machine.process.pid }, before, after, undo);
      undo.add('restore proxies', () => this.proxies.follow(after.key, machine.process, before.proxies));
      await this.proxies.follow(after.key, machine.process, after.proxies);
      if (before.config['security.guestapi'] !== after.config['security.guestapi']) {
        const isReady = await this.links.isUp(machine, after);
        undo.add('restore security.guestapi', async () => this.agents?.followGuestApi(before, isReady));
        await this.agents?.followGuestApi(after, isReady);
      }
      await changeLimits(machine, host, [before, after], undo);
    });
  }

  async exec(spec: VmSpec, _handle: InstanceHandle, request: ExecRequest): Promise<ExecSession> {
    return (await this.agent(spec)).exec(spec, request);
  }

  async openConsole(spec: VmSpec): Promise<ConsoleSession> {
    return (await this.machines.require(spec)).console.attach();
  }

  async openScreen(spec: VmSpec): Promise<Duplex> {
    await this.machines.require(spec);
    return connectToSocket(filesOf(this.paths, spec.key).folder, SOCKETS.screen);
  }

  async takeScreenshot(spec: VmSpec): Promise<Buffer> {
    return takeScreenshot((await this.machines.require(spec)).monitor, filesOf(this.paths, spec.key).folder);
  }

  async dumpMemory(spec: VmSpec, format: string): Promise<Readable> {
    return dumpMemory((await this.machines.require(spec)).monitor, filesOf(this.paths, spec.key).folder, format);
  }

  async consoleLog(spec: VmSpec): Promise<Buffer> {
    return readConsoleLog(filesOf(this.paths, spec.key).consoleLog);
  }

  async clearConsoleLog(spec: VmSpec): Promise<void> {
    await clearConsoleLog(filesOf(this.paths, spec.key).consoleLog);
  }

  async openFiles(spec: VmSpec, handle: InstanceHandle | undefined): Promise<Duplex> {
    if (handle === undefined) throw notRunning();
    return (await this.agent(spec)).openFiles(spec);
  }

  async listenToGuests(serving: GuestServing): Promise<() => Promise<void>> {
    return this.agents === undefined ? async () => undefined : await this.agents.listen(serving);
  }

  async notifyGuest(spec: VmSpec, event: GuestEvent): Promise<void> {
    if (this.agents !== undefined && (await this.links.isUp(await this.machines.require(spec), spec)))
      await this.agents.notify(spec, event);
  }

  async measure(instances: readonly MeasuredInstance<VmSpec>[]): Promise<ReadonlyMap<number, InstanceFigures>> {
    const measured = await Promise.all(
      instances.map(async (instance) => {
        // Best effort: a VM that has ended or hangs has no metrics, and must not cost the others theirs.
        const figures = await this.figuresOf(instance).catch(() => undefined);
        return [instance.spec.id, figures] as const;
      }),
    );
    return new Map(measured.flatMap(([id, figures]) => (figures === undefined ? [] : [[id, figures]])));
  }

  async logFiles({ key }: InstanceRef): Promise<ReadonlyMap<string, string>> {
    const { logs } = filesOf(this.paths, key);
    const names = (await ifPresent(readdir(logs))) ?? [];
    return new Map(names.map((name) => [name, join(logs, name)]));
  }

  async lastFailure({ key }: InstanceRef): Promise<string> {
    const { earlyLog } = filesOf(this.paths, key);
    return reasonIn((await readConsoleLog(earlyLog)).toString('utf8')).replace(/^: /, '');
  }

  private async figuresOf({ spec, handle }: MeasuredInstance<VmSpec>): Promise<InstanceFigures> {
    const machine = await this.machines.require(spec);
    const asksAgent = isTrueOrEmpty(spec.config['security.agent.metrics']) && (await this.links.isUp(machine, spec));
    // Best effort: without an answer from the guest, the host's figures are used.
    const told = asksAgent ? await this.agents?.figures(spec).catch(() => undefined) : undefined;
    return told ?? hostFigures(machine.monitor, await this.seen(machine, spec, handle));
  }

  private async seen({ process }: RunningVm, spec: VmSpec, handle: InstanceHandle): Promise<SeenVm> {
    const host = await this.usableHost(spec);
    return { spec, handle, startTicks: process.startTicks, memoryBytes: memoryOf(spec, host), bootedAtMs: host.bootedAtMs };
  }

  /** @throws Fault when it does not run */
  private async agent(spec: VmSpec): Promise<GuestAgents> {
    return this.links.require(await this.machines.require(spec), spec);
  }

  private nicsOf({ key }: Pick<InstanceRef, 'key'>): VmNics {
    return new VmNics(this.paths.runDir, key);
  }

  private functionsOf({ key }: Pick<InstanceRef, 'key'>): PciPassthrough {
    return new PciPassthrough(this.paths.runDir, key);
  }

  private helpersOf({ key }: Pick<InstanceRef, 'key'>): HelperProcesses {
    return new HelperProcesses(this.paths, key);
  }

  /** @throws Fault `invalid` with what is missing */
  private async usableHost({ architecture }: Pick<VmSpec, 'architecture'>): Promise<QemuHost> {
    // What was missing may have been installed since.
    if (this.host === undefined || this.host.reason !== '') this.host = await lookAtQemu(this.architecture);
    if (this.host.reason !== '') throw new Fault('invalid', this.host.reason);
    if (architecture !== this.host.architecture)
      throw new Fault('invalid', `Virtual machines for ${architecture} cannot run on a ${this.host.architecture} server`);
    return this.host;
  }

  /**
   * Makes a running guest one that QEMU can save, for `work`. Where that fails the guest goes on.
   * @returns Lets it go on, or freezes it again if it was frozen.
   */
  private async savable(machine: RunningVm, spec: VmSpec, work: () => Promise<void>): Promise<() => Promise<void>> {
    const { folder } = filesOf(this.paths, spec.key);
    refuseWhileExported(folder);
    await refusePendingChanges(folder, spec);
    const bound = spec.mounts[0]?.device ?? boundDevice(spec);
    if (bound !== undefined)
      throw new Fault(
        'invalid',
        `The state of an instance with folders or hardware of the host cannot be saved: remove device "${bound}" first`,
      );
    const wasFrozen = STANDING_STILL.has(await statusOf(machine));
    const goOn = async (): Promise<void> => {
      await machine.monitor.run('cont');
      await this.links.restore(machine, spec);
      if (wasFrozen) await machine.monitor.run('stop');
    };
    try {
      // The guest has a part in what follows, also one that was frozen.
      await machine.monitor.run('cont');
      await new Hotplug(machine.monitor, false).removeUnsavable();
      await work();
      return goOn;
    } catch (error) {
      // The first failure says more.
      await goOn().catch(() => undefined);
      throw error;
    }
  }
}
