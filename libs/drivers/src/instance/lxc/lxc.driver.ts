import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Duplex } from 'node:stream';
import { isDeepStrictEqual } from 'node:util';
import { kernelLimits } from '@incus/api/instances/instance-limits.js';
import { conflict, Fault, invalid, messageOf } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { coded } from '@incus/base/standard-refusal.js';
import { controllerDir, joinableGroups, writeGroup } from '../../host/kernel/cgroup.js';
import { ifPresent } from '../../host/files/if-present.js';
import { isRunning } from '../../host/kernel/detached.js';
import { idmappedMountsAdvice, withoutIdmappedMounts } from '../../host/disks/idmapped-mounts.js';
import { loadKernelModules } from '../../host/kernel/kernel.js';
import { oomPriorityOf } from '../../host/programs/oom-score.js';
import { run } from '../../host/programs/process.js';
import { clearConsoleLog, readConsoleLog } from '../console-log.js';
import { mountChanges, nicChanges } from '../spec/device-changes.js';
import {
  type DriverEvents,
  type DriverProbe,
  type FreezeOptions,
  type InstanceDriver,
  type InstanceHandle,
  type InstanceRef,
} from '../driver.js';
import type { ApplicationRecords, Output, OutputRange } from '../capabilities/application-records.js';
import type { Guest, GuestRecognizing } from '../capabilities/guest-connections.js';
import type { InstanceFigures, MeasuredInstance, Measuring } from '../capabilities/measuring.js';
import type { UsageReader } from '../capabilities/usage-reading.js';
import type { UsageReading } from '../../host/usage/usage-counters.js';
import type { RawConfigChecking } from '../capabilities/raw-config.js';
import type { ConsoleSession, ExecRequest, ExecSession } from '../sessions.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import { ContainerProfiles } from './apparmor/container-profiles.js';
import { ignoredLimits } from './ignored-limits.js';
import { formatCpuset } from './cpu-assignment.js';
import { CredentialFiles } from './credential-files.js';
import { allowDevices, ignoreGone, removeGroups, writeLimits } from './lxc-cgroups.js';
import { endFailedStart, withFailedCleanup } from './failed-start.js';
import { isFrozen, KILL_WAIT_MS, killInit, setFrozen } from './lxc-freezer.js';
import { setOomPriority } from './oom-priority.js';
import { OwnLxcfs } from './own-lxcfs.js';
import { withStartAdditions } from './start-additions.js';
import { haltSignal } from './halt-signal.js';
import { exitStatusIn, readLog } from './lxc-log.js';
import { OutputLog } from './output-log.js';
import { HookSocket } from './hook-socket.js';
import { delegateDatasets } from './delegated-datasets.js';
import { diskThrottles, throttleSettings } from './disk-throttles.js';
import { findGuest } from './lxc-guests.js';
import { attachConsole } from './lxc-console.js';
import { keepUnbindable, LiveMounts } from './live-mounts.js';
import { addPrivateDisks } from './privilege-guard.js';
import { LiveNics } from './live-nics.js';
import { mountedDeviceRules } from './device-access.js';
import { withStartMounts } from './start-mounts.js';
import { NatProxies } from '../proxies/nat-proxies.js';
import { NicLimits } from '../nics/nic-limits.js';
import { bindPort } from '../nics/switch-ports.js';
import { MadeSources } from './made-sources.js';
import { checkImageRequirements } from './image-requirements.js';
import { requireConfinementRecord } from './confinement-record.js';
import { execInside } from './lxc-exec.js';
import { serveFiles } from './lxc-files.js';
import { connectInside } from './lxc-ports.js';
import type { PortTarget } from '../port-target.js';
import { findLxcfs, LXC_FEATURES, lookAtHost, lxcVersion, type HostFacts } from './lxc-host.js';
import { changedSettings } from './lxc-limits.js';
import { filesOf, startContainer, startErrors, type LxcPaths } from './lxc-start.js';
import { requireFreeHostNames } from '../nics/host-names.js';
import { NicHostSide } from '../nics/nic-host-side.js';
import { readRunRecord } from '../run-record.js';
import { access, constants, isPresent, mkdir, mkdtemp, readdir, rm, writeFile } from '../../host/lanes/files.js';
import { isLaneFault } from '../../host/lanes/lane.js';
import { GuestMarks } from '../lease/guest-marks.js';
import type { SessionProcess, RunningContainer } from './running-container.js';
import { lacksNameFiles, requireOwnerRuns, requireOwnNetwork, sharedNetworkOf } from './shared-network.js';
import { removeHelperGroup } from '../../host/helpers/helper-group.js';
import { sidecarAgent } from '../../host/helpers/sidecar-agent.js';
import { applicationFilesOf } from './application-files.js';
import { applicationHaltSignal, applicationTargets, releaseApplication } from './application-start.js';
import { ContainerMeter } from './container-meter.js';
import { notRunning, RunningContainers } from './running-containers.js';
import { wouldDiscard } from './discarded-signals.js';
import { isFalse } from '@incus/api/values/go-text.js';
import { hostnameVariable } from './application-names.js';
import { makeRoomFor } from '../lease/member-files.js';
import { startThawGuard } from '../lease/thaw-guard.js';
import { InitExits } from './init-exits.js';
import { wasFenced } from '../lease/member-lease.js';
import type { MemoryKillCounting, MemoryKills } from '../capabilities/memory-kills.js';
import { keepMemoryEvents, keptMemoryKills } from './memory-events.js';
import type { GuestMemory, ProcessSaving } from '../capabilities/process-saving.js';
import type { StateKeeping } from '../capabilities/state-keeping.js';
import type { IdRange } from '../spec/id-range.js';
import { type ContainerRestore, wasRestoring } from './state/container-restore.js';
import { ContainerStates } from './state/container-states.js';
import { guestMemory } from './state/guest-processes.js';
import { isSealed } from './state/state-directory.js';
import { recordStartTerms } from './state/state-terms.js';

/** A dump cannot be interrupted, so a cancel takes effect at its end. */
const unlessAborted = (signal: AbortSignal, work: () => Promise<void>) => (): Promise<void> => {
  signal.throwIfAborted();
  return work();
};

/**
 * Runs containers with the command-line tools of the distribution's LXC.
 *
 * 1. A container's monitor process (`[lxc monitor]`) is detached, and outlives the daemon.
 * 2. A container has stopped when its monitor exits, which the agent watches. The stop hook only reports how it stopped.
 * 3. A PID is never used without the start time of its process.
 */
export class LxcDriver
  implements
    InstanceDriver<ContainerSpec>,
    RawConfigChecking,
    Measuring,
    UsageReader,
    GuestRecognizing,
    ApplicationRecords,
    MemoryKillCounting,
    StateKeeping,
    ProcessSaving
{
  readonly type = 'container';
  private facts: HostFacts | undefined;
  private events: DriverEvents | undefined;
  private readonly running: RunningContainers;
  private readonly meter: ContainerMeter;
  private readonly fileServers = new Set<SessionProcess>();
  private readonly hooks: HookSocket;
  private readonly exits: InitExits;
  private readonly proxies: NatProxies;
  private readonly sources: MadeSources;
  private readonly profiles: ContainerProfiles;
  private readonly states: ContainerStates;

  constructor(private readonly paths: LxcPaths) {
    const host = (): HostFacts => this.host();
    this.running = new RunningContainers(paths, host, (ref, target) => this.events?.stopped(ref, target));
    this.meter = new ContainerMeter(this.running, host);
    this.proxies = new NatProxies(paths.runDir);
    this.sources = new MadeSources(paths.devicesDir, paths.sidecarPath);
    this.profiles = new ContainerProfiles(paths);
    this.states = new ContainerStates(paths, this.running, {
      start: (spec, signal, restore) => this.launch(spec, signal, restore),
      discard: (ref) => this.abandon(ref).then(() => this.forget(ref)),
      isFrozen: (ref) => this.isFrozen(ref),
    });
    this.hooks = new HookSocket(paths.runDir, (key, target) => this.running.onStopping(key, target));
    this.exits = new InitExits(paths.lxcPath, (key, cause, exitStatus) => {
      const container = this.running.watched.get(key);
      if (container === undefined || container.silent || container.isKilled || wasFenced(paths.runDir, key)) return;
      this.events?.crashed?.({ key, id: container.id }, cause, exitStatus);
    });
  }

  async probe(): Promise<DriverProbe> {
    const { version, reason } = await lxcVersion();
    const features = Object.fromEntries(LXC_FEATURES.map((name) => [name, reason === '']));
    if (reason !== '') return { usable: false, reason, version, features };
    const { sidecarPath } = this.paths;
    const sidecar = await access(sidecarPath, constants.X_OK).then(() => '', messageOf);
    if (sidecar !== '') return { usable: false, reason: `The native helper is missing: ${sidecar}`, version, features };
    if (process.getuid?.() !== 0) return { usable: false, reason: 'Containers need root', version, features };
    return { usable: true, reason: '', version, features };
  }

  async open(events: DriverEvents): Promise<void> {
    this.events = events;
    this.facts = await lookAtHost();
    await mkdir(this.paths.runDir, { recursive: true, mode: 0o711 });
    await sidecarAgent.open(this.paths.sidecarPath);
    await this.hooks.open();
    await this.exits.open();
    await this.profiles.open();
  }

  async close(): Promise<void> {
    this.events = undefined;
    for (const server of this.fileServers) server.kill('SIGKILL');
    for (const { helpers } of this.running.watched.values()) await helpers.release();
    await sidecarAgent.close();
    await this.hooks.close();
    await this.exits.close();
    await this.profiles.close();
  }

  /** Lets LXC validate the text: its tools refuse to load a file with an unknown key. */
  async rawConfigError(text: string): Promise<string | undefined> {
    const folder = await mkdtemp(join(tmpdir(), 'incus-raw-lxc-'));
    try {
      const file = join(folder, 'raw.conf');
      await writeFile(file, `${text}\n`, { mode: 0o600 });
      const { exitCode } = await run(['lxc-info', '-P', folder, '-n', 'raw', '--rcfile', file, '-c', 'lxc.uts.name']);
      return exitCode === 0 ? undefined : 'Failed to load raw.lxc';
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  }

  start(spec: ContainerSpec, signal: AbortSignal): Promise<InstanceHandle> {
    return this.launch(spec, signal, undefined);
  }

  startFromState(spec: ContainerSpec, path: string, signal: AbortSignal): Promise<InstanceHandle> {
    return this.states.restore(spec, path, signal);
  }

  saveState(spec: ContainerSpec, path: string, signal: AbortSignal, record: () => Promise<void>): Promise<void> {
    return this.states.save(spec, path, { leavesRunning: false, whileHeld: unlessAborted(signal, record) });
  }

  copyState(spec: ContainerSpec, path: string, signal: AbortSignal, meanwhile: () => Promise<void>): Promise<void> {
    return this.states.save(spec, path, { leavesRunning: true, whileHeld: unlessAborted(signal, meanwhile) });
  }

  hasState(path: string): Promise<boolean> {
    return isSealed(path);
  }

  async hostStateObstacle(idmap: readonly IdRange[]): Promise<string | undefined> {
    return (await this.states.criu(idmap)).obstacle;
  }

  stateObstacle(spec: ContainerSpec): Promise<string | undefined> {
    return this.states.obstacle(spec);
  }

  async memoryOf(ref: InstanceRef): Promise<GuestMemory | undefined> {
    return guestMemory((await this.running.require(ref)).groups);
  }

  private async launch(spec: ContainerSpec, signal: AbortSignal, restore: ContainerRestore | undefined): Promise<InstanceHandle> {
    // lxcfs may have started or died since the last check.
    const facts = { ...this.host(), lxcfs: await findLxcfs() };
    if ((await this.running.find(spec)) !== undefined) throw conflict('The instance is already running', coded('instance-started'));
    checkImageRequirements(spec, facts.cgroups.kind);
    await loadKernelModules(spec.config['linux.kernel_modules'] ?? '');
    await requireFreeHostNames(spec.nics);
    const sharedNetwork = await sharedNetworkOf(spec, this.paths, async (key) => (await readRunRecord(this.paths.runDir, key))?.init);
    makeRoomFor(this.paths.runDir, spec.key);
    try {
      const cpus = this.running.chooseCpus(spec);
      const confined = { ...facts, ...(await this.profiles.load(spec)) };
      await this.hostSide(spec).prepare(spec.nics);
      // Before LXC creates the interfaces: the container has its network even if the daemon dies during the start.
      for (const nic of spec.nics) await bindPort(nic);
      // Access to a device is granted by the path of its source, as it was given.
      const grants = { cpuset: cpus === undefined ? undefined : formatCpuset(cpus), mountedDevices: await mountedDeviceRules(spec) };
      const mounts = await withStartMounts(this.paths, { ...spec, sharedNetwork }, async (staged) => {
        await withStartAdditions(this.paths, confined, staged, async (host) => {
          await startContainer(this.paths, host, staged, { ...grants, standIn: restore && ((input) => restore.standIn(input)) });
          await recordStartTerms(spec, filesOf(this.paths, spec.key));
          await restore?.resume(host, staged, signal);
        });
        return staged.mounts;
      });
      const record = await readRunRecord(this.paths.runDir, spec.key);
      if (record === undefined) throw new Fault('internal', 'LXC did not report the process of the instance');
      if (signal.aborted && restore === undefined) throw new Fault('internal', 'The start was cancelled');
      requireOwnerRuns(sharedNetwork);
      await delegateDatasets(filesOf(this.paths, spec.key).datasets, record.init.pid, spec.datasets);
      const container = this.running.adopt(spec, record);
      await keepMemoryEvents(filesOf(this.paths, spec.key).dir, facts.cgroups, container.groups);
      await container.helpers.intercept?.ensure();
      if (oomPriorityOf(spec.config) !== 0) await setOomPriority(facts.cgroups, container, oomPriorityOf(spec.config));
      for (const mount of mounts) await keepUnbindable(this.paths, record.init, mount);
      await this.hostSide(spec).started(spec.nics, record.init.pid);
      for (const nic of spec.nics) await this.limitsOf(spec).set(nic, undefined);
      await this.followProxies(container, spec);
      if (spec.init.application !== undefined) {
        const released = releaseApplication(applicationFilesOf(this.paths, spec.key));
        container.startReported = Promise.allSettled([released]).then(() => nextTurn());
        await released;
      }
      return { pid: container.record.init.pid };
    } catch (error) {
      await this.abandon(spec).catch((failure: unknown) => {
        throw withFailedCleanup(error, failure);
      });
      throw await this.plainReason(spec, error);
    }
  }

  /** For a file system without idmapped mounts, LXC reports only an invalid argument. This finds the real reason. */
  private async plainReason(spec: ContainerSpec, error: unknown): Promise<unknown> {
    if (spec.privileged || isLaneFault(error)) return error;
    // A best-effort probe: if it fails, the error of the start is reported as it is.
    const fileSystem = await withoutIdmappedMounts(this.paths.sidecarPath, spec.rootfsPath).catch(() => undefined);
    if (fileSystem === undefined) return error;
    return new Fault('invalid', `Unprivileged containers cannot run here: ${idmappedMountsAdvice(fileSystem)}`, {}, { cause: error });
  }

  async recover(ref: InstanceRef): Promise<InstanceHandle | undefined> {
    const isKnown = this.running.watched.has(ref.key);
    const container = await this.running.find(ref);
    if (container === undefined) return undefined;
    if (!isKnown && (await wasRestoring(this.paths, ref.key))) {
      await this.abandon(ref);
      return undefined;
    }
    container.id = ref.id;
    if (!isKnown) await this.sources.removeStaged(ref.key);
    return { pid: container.record.init.pid };
  }

  async requestShutdown(spec: ContainerSpec): Promise<void> {
    const container = await this.running.find(spec);
    if (container === undefined) throw notRunning();
    const { init } = container.record;
    try {
      const ofApplication = await applicationHaltSignal(applicationFilesOf(this.paths, spec.key));
      const signal = await haltSignal(spec.config['raw.lxc'], ofApplication, init.pid);
      // A frozen init would handle the signal only when thawed.
      if (await this.isFrozen(spec)) await this.unfreeze(spec);
      const isLost = signal === ofApplication && isFalse(spec.config['oci.init']) && (await wouldDiscard(init.pid, signal));
      if (isRunning(init)) process.kill(init.pid, isLost ? 'SIGKILL' : signal);
    } catch (error) {
      // The container stopped by itself, which is the requested result.
      if (isRunning(init)) throw error;
    }
  }

  async kill(spec: ContainerSpec): Promise<void> {
    const container = await this.running.find(spec);
    if (container === undefined) return;
    container.isKilled = true;
    const pids = controllerDir(this.host().cgroups, container.groups, 'pids');
    // A fork bomb must not outrun the kill.
    if (pids !== undefined) await writeGroup(pids, 'pids.max', '0').catch(ignoreGone);
    const marks = new GuestMarks(this.paths.runDir, spec.key);
    const timeout = new Promise<'late'>((resolve) => setTimeout(() => resolve('late'), KILL_WAIT_MS).unref());
    // The fence kills every process before it thaws them.
    await (marks.isHeldByFence ? marks.condemn() : killInit(this.paths.sidecarPath, container));
    if ((await Promise.race([container.ended, timeout])) === 'late') throw new Fault('internal', 'The instance did not end in time');
  }

  async release({ key }: InstanceRef): Promise<void> {
    if (this.running.watched.has(key)) throw new Fault('internal', 'The instance is still running');
    await this.removeHostSide({ key });
  }

  async forget(ref: InstanceRef): Promise<void> {
    await this.release(ref);
    await this.outputOf(ref).removeWithLogs();
  }

  async freeze(spec: ContainerSpec, options: FreezeOptions = {}): Promise<void> {
    const container = await this.running.require(spec);
    const marks = new GuestMarks(this.paths.runDir, spec.key);
    marks.keepFrozen(options);
    try {
      await setFrozen(this.host().cgroups, container, true);
    } catch (error) {
      marks.allowThaw();
      throw error;
    }
  }

  thawAfterCrash({ key }: InstanceRef): Promise<() => void> {
    return startThawGuard(this.paths, key);
  }

  async unfreeze(spec: ContainerSpec): Promise<void> {
    const container = await this.running.require(spec);
    const marks = new GuestMarks(this.paths.runDir, spec.key);
    const { cgroups } = this.host();
    if (!marks.isHeldByFence) await setFrozen(cgroups, container, false);
    // After the thaw: if the daemon dies before it, the fence finds a brief freeze by its mark.
    marks.allowThaw();
    // The lease may have returned while the mark was still there.
    if ((await isFrozen(cgroups, container)) && !marks.isHeldByFence) await setFrozen(cgroups, container, false);
  }

  async isFrozen(ref: InstanceRef): Promise<boolean> {
    const container = await this.running.find(ref);
    if (container === undefined) return false;
    return (await isFrozen(this.host().cgroups, container)) && !new GuestMarks(this.paths.runDir, ref.key).isFrozenOnlyByFence;
  }

  state(spec: ContainerSpec, handle: InstanceHandle): ReturnType<ContainerMeter['state']> {
    return this.meter.state(spec, handle);
  }

  measure(instances: readonly MeasuredInstance[]): Promise<ReadonlyMap<number, InstanceFigures>> {
    return this.meter.measure(instances);
  }

  readUsage(spec: ContainerSpec): Promise<UsageReading | undefined> {
    return this.meter.readUsage(spec);
  }

  guestOf(connection: Socket): Guest | undefined {
    return findGuest(connection, this.running.watched.values());
  }

  ignoredLimits(config: ContainerSpec['config']): string[] {
    return ignoredLimits(config, this.host());
  }

  withoutConfinementRecord(): number[] {
    return [...this.running.watched.values()].filter(({ isRecorded }) => !isRecorded).map(({ id }) => id);
  }

  async update(before: ContainerSpec, after: ContainerSpec): Promise<void> {
    const container = await this.running.require(after);
    const facts = this.host();
    await loadKernelModules(after.config['linux.kernel_modules'] ?? '');
    await requireFreeHostNames(after.nics, before.nics);
    if (after.nics.length > 0) requireOwnNetwork(applicationFilesOf(this.paths, after.key));
    const nics = nicChanges(before.nics, after.nics);
    const changesNics = nics.added.length + nics.removed.length > 0;
    if (changesNics && lacksNameFiles(applicationFilesOf(this.paths, after.key)))
      throw invalid('The NICs cannot be changed, because a release before 0.4.0 started the container. Restart it first');
    await Undo.run(async (undo) => {
      undo.add('restore system call interception', () => container.helpers.allowCalls(before.config));
      await container.helpers.allowCalls(after.config);
      const hostSide = this.hostSide(after);
      const devices = new LiveNics(this.limitsOf(after), container.record.init, hostSide);
      const mounts = await this.sources.withPresent(after.key, before.mounts);
      undo.add('restore access to devices', () => allowDevices(this.paths, container, after, { ...before, mounts }));
      await allowDevices(this.paths, container, { ...before, mounts }, after);
      const changes = mountChanges(mounts, after.mounts);
      const kept = [...after.mounts.filter((mount) => !changes.added.includes(mount)), ...applicationTargets(before.config)];
      await new LiveMounts(this.paths, after, container.record.init).change(changes, kept, undo);
      await addPrivateDisks(filesOf(this.paths, after.key).dir, changes.added);
      const delegate = ({ datasets }: ContainerSpec): Promise<void> =>
        delegateDatasets(filesOf(this.paths, after.key).datasets, container.record.init.pid, datasets);
      undo.add('restore delegated datasets', () => delegate(before));
      await delegate(after);
      await hostSide.record([...before.nics, ...after.nics]);
      const configure = async (spec: ContainerSpec): Promise<void> => {
        if (changesNics) await container.helpers.configureNics(spec);
      };
      undo.add('configure the previous NICs', () => configure(before));
      await devices.change(nics, undo);
      await configure(after);
      undo.add('restore proxies', () => this.followProxies(container, before));
      await this.followProxies(container, after);
      undo.add('restore limits', () => writeLimits(facts.cgroups, container, changedSettings(after.config, before.config, facts)));
      await writeLimits(facts.cgroups, container, changedSettings(before.config, after.config, facts));
      // The search for the disks behind a path would wait for a silent share.
      if (!isDeepStrictEqual(before.limited, after.limited)) {
        const [had, wanted] = [await diskThrottles(before), await diskThrottles(after)];
        undo.add('restore limits of disks', () => writeLimits(facts.cgroups, container, throttleSettings(wanted, had, facts)));
        await writeLimits(facts.cgroups, container, throttleSettings(had, wanted, facts));
      }
      await this.credentialsOf(after).follow(before, after, undo);
      if (oomPriorityOf(before.config) !== oomPriorityOf(after.config)) {
        undo.add('restore the OOM priority', () => setOomPriority(facts.cgroups, container, oomPriorityOf(before.config)));
        await setOomPriority(facts.cgroups, container, oomPriorityOf(after.config));
      }
      const isPinned = ['limits.cpu', 'limits.cpu.nodes'].every((key) => before.config[key] === after.config[key]);
      if (!isPinned) await this.running.pin(container, after);
      await hostSide.record(after.nics);
      await container.helpers.group.followLimits();
    });
  }

  async exec(spec: ContainerSpec, _handle: InstanceHandle, request: ExecRequest): Promise<ExecSession> {
    await this.running.watched.get(spec.key)?.saving;
    const container = await this.running.require(spec);
    requireConfinementRecord(container, spec.name);
    const { record, groups, helpers } = container;
    await helpers.intercept?.ensure();
    const { filterCache } = filesOf(this.paths, spec.key);
    const place = {
      sidecarPath: this.paths.sidecarPath,
      init: record.init,
      architecture: spec.architecture,
      groups: joinableGroups(groups),
      limits: kernelLimits(spec.config),
      oomPriority: oomPriorityOf(spec.config),
      filterCache,
    };
    const environment = { ...(await hostnameVariable(spec, applicationFilesOf(this.paths, spec.key))), ...request.environment };
    return execInside(place, { ...request, environment }).catch((error: unknown) => {
      // This is the real cause, whatever error the sidecar reported.
      if (!isRunning(record.init)) throw notRunning(error);
      throw error;
    });
  }

  async openConsole(spec: ContainerSpec, size: { readonly width: number; readonly height: number }): Promise<ConsoleSession> {
    await this.running.require(spec);
    return attachConsole(this.paths, spec.key, size);
  }

  async consoleLog(spec: ContainerSpec): Promise<Buffer> {
    return readConsoleLog(filesOf(this.paths, spec.key).consoleLogFile);
  }

  async clearConsoleLog(spec: ContainerSpec): Promise<void> {
    const output = this.outputOf(spec);
    if (await output.exists()) await output.clear();
    else await clearConsoleLog(filesOf(this.paths, spec.key).consoleLogFile);
  }

  readOutput(ref: InstanceRef, range: OutputRange): Promise<Output> {
    // A read begins the log of a container that an earlier release has started.
    const container = this.running.watched.get(ref.key);
    if (container !== undefined) container.hasOutputLog = true;
    return this.outputOf(ref).read(range);
  }

  async rotateOutput(onFailure: (key: string, error: unknown) => void): Promise<void> {
    for (const container of this.running.watched.values()) {
      try {
        container.hasOutputLog ??= await this.outputOf(container).exists();
        if (container.hasOutputLog) await this.outputOf(container).collect();
      } catch (error) {
        onFailure(container.key, error);
      }
    }
  }

  async exitStatus({ key }: InstanceRef): Promise<number | undefined> {
    if ((await readRunRecord(this.paths.runDir, key)) === undefined) return undefined;
    return exitStatusIn(await readLog(filesOf(this.paths, key).logFile));
  }

  memoryKills({ key }: InstanceRef): MemoryKills {
    return keptMemoryKills(filesOf(this.paths, key).dir);
  }

  openFiles(spec: ContainerSpec, handle: InstanceHandle | undefined): Promise<Duplex> {
    return this.openFilesFor(spec, handle, undefined);
  }

  async openFilesFor(spec: ContainerSpec, handle: InstanceHandle | undefined, input: string | undefined): Promise<Duplex> {
    const found = handle === undefined ? undefined : await this.running.find(spec);
    // If the container has just stopped, its files on disk are served.
    const container = found !== undefined && isRunning(found.record.init) ? found : undefined;
    if (container !== undefined) requireConfinementRecord(container, spec.name);
    const place = { sidecarPath: this.paths.sidecarPath, cgroups: this.host().cgroups, runDir: filesOf(this.paths, spec.key).dir };
    return serveFiles(place, container, spec.rootfsPath, this.fileServers, input);
  }

  async connectPort(spec: ContainerSpec, target: PortTarget, signal: AbortSignal): Promise<Duplex> {
    return connectInside(this.paths.sidecarPath, await this.running.require(spec), target, signal);
  }

  async logFiles({ key }: InstanceRef): Promise<ReadonlyMap<string, string>> {
    const dir = join(this.paths.logDir, key);
    const names = (await ifPresent(readdir(dir))) ?? [];
    return new Map(names.map((name) => [name, join(dir, name)]));
  }

  async lastFailure({ key }: InstanceRef): Promise<string> {
    return (await startErrors(filesOf(this.paths, key))).join('\n');
  }

  private async followProxies({ key, helpers }: RunningContainer, { proxies }: ContainerSpec): Promise<void> {
    await this.proxies.follow(key, proxies);
    await helpers.relays.follow(proxies);
  }

  private hostSide({ key }: Pick<InstanceRef, 'key'>): NicHostSide {
    return new NicHostSide(this.paths.runDir, key);
  }

  private host(): HostFacts {
    if (this.facts === undefined) throw new Fault('internal', 'The container driver is not open');
    return this.facts;
  }

  /** Removes everything that a failed or aborted start has created. */
  private async abandon(spec: InstanceRef): Promise<void> {
    await endFailedStart(this.paths, spec.key, await this.running.find(spec));
    await removeGroups(this.host().cgroups, spec.key);
    await this.removeHostSide(spec);
  }

  /** Removes what a start sets up besides LXC. The records go last; without records, nothing was set up. */
  private async removeHostSide(ref: Pick<InstanceRef, 'key'>): Promise<void> {
    const records = join(this.paths.runDir, ref.key);
    // With the slash: an instance may have the name of one of the fence's files.
    const isRecorded = await isPresent(`${records}/`);
    if (isRecorded) {
      await this.proxies.end(ref.key);
      await this.limitsOf(ref).end();
      await this.hostSide(ref).clear();
      new OwnLxcfs(this.paths, ref.key).end();
      await removeHelperGroup(ref.key);
      await this.profiles.unload(ref.key);
    }
    await this.credentialsOf(ref).remove();
    await this.sources.removeAll(ref.key);
    if (isRecorded) await rm(records, { recursive: true, force: true });
  }

  private outputOf({ key }: Pick<InstanceRef, 'key'>): OutputLog {
    return new OutputLog(filesOf(this.paths, key).consoleLogFile);
  }

  private credentialsOf({ key }: Pick<InstanceRef, 'key'>): CredentialFiles {
    return new CredentialFiles(join(this.paths.devicesDir, key));
  }

  private limitsOf({ key }: Pick<InstanceRef, 'key'>): NicLimits {
    return new NicLimits(this.paths.runDir, key);
  }
}
