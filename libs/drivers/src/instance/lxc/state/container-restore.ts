import { dirname, join } from 'node:path';
import { quote } from '@incus/api/values/go-text.js';
import { Fault, invalid } from '@incus/base/fault.js';
import { deviceNumber } from '../../../host/device-number.js';
import { ifPresent, isPresent } from '../../../host/files/if-present.js';
import { chargedGroups, containerGroups, type ContainerGroups, writeGroup } from '../../../host/kernel/cgroup.js';
import { inspectProcess, type ProcessIdentity, signalProcess } from '../../../host/kernel/detached.js';
import { chmod, chown, lstat, readFile, rm, writeFile } from '../../../host/lanes/files.js';
import { allEnded } from '../../../host/programs/all-ended.js';
import { runOk, TRANSFER } from '../../../host/programs/process.js';
import { requireLease } from '../../lease/member-lease.js';
import { readRunRecord, type RunRecord, writeRunRecord } from '../../run-record.js';
import { hostIdOf, rootOf } from '../../spec/id-range.js';
import type { ContainerSpec } from '../../spec/instance-spec.js';
import { applicationFilesOf } from '../application-files.js';
import { startDhcpClient } from '../application-network.js';
import { cgroupsAtStart, passConfinementTo } from '../confinement-record.js';
import { allDirs, groupsOf } from '../lxc-cgroups.js';
import type { LxcConfigInput } from '../lxc-config.js';
import type { HostFacts } from '../lxc-host.js';
import { filesOf, type InstanceFiles, type LxcPaths } from '../lxc-start.js';
import { KEPT_FILES } from './container-dump.js';
import { cgroupOptions, commonOptions, withCriu } from './criu-run.js';
import { CONSOLE, sourcesIn } from './given-mounts.js';
import { profileOptions } from './guest-profiles.js';
import { loadNetworkSettings } from './network-settings.js';
import { delegateGroups, requireConfinedLike, setSysctls } from './restored-confinement.js';
import { prepareStandIn, statusPipeOf } from './stand-in.js';
import type { Manifest, StateDirectory } from './state-directory.js';
import { requireSameTerms, termsOf } from './state-terms.js';
import { loadConnections } from './tracked-connections.js';

/** It is in the run directory while the recorded first process is the stand-in. */
const MARK = 'restoring';
const PTS_MAJOR = 136;
/** CRIU may wait for ever, as when the first process cannot take its label. Reading the memory adds to this time. */
const STEP_MS = 120_000;
const SLOWEST_BYTES_PER_MS = 2_000;

/** Whether a daemon has died during a restore, before the guest could run. */
export const wasRestoring = (paths: LxcPaths, key: string): Promise<boolean> => isPresent(join(filesOf(paths, key).dir, MARK));

export interface SavedState {
  readonly criu: string;
  readonly directory: StateDirectory;
  readonly manifest: Manifest;
  /** The size of its files. */
  readonly bytes: number;
}

interface StandIn extends RunRecord {
  /** As in `/proc/PID/cgroup`. */
  readonly cgroups: string;
  readonly groups: ContainerGroups;
  /** The path of its terminal on the host. */
  readonly console: string | undefined;
}

/** The steps that a restore adds to the start of a container. The driver cleans up after a failure. */
export class ContainerRestore {
  private readonly files: InstanceFiles;

  /** @param spec As the daemon has given it. */
  constructor(
    private readonly paths: LxcPaths,
    private readonly spec: ContainerSpec,
    private readonly saved: SavedState,
  ) {
    this.files = filesOf(paths, spec.key);
  }

  /** Call it when the files of the start are written. @returns The configuration that LXC starts instead. @throws Fault `invalid` */
  async standIn(input: LxcConfigInput): Promise<string> {
    requireSameTerms(this.saved.manifest.terms, termsOf(this.spec, this.files));
    await writeFile(join(this.files.dir, MARK), '');
    return prepareStandIn(this.paths, input);
  }

  /** Call it when the stand-in runs, and the mounts are still staged. The state loses its seal before the guest runs. */
  async resume(host: HostFacts, staged: ContainerSpec, signal: AbortSignal): Promise<void> {
    const standIn = await this.findStandIn(host);
    const config = await readFile(this.files.config, 'utf8');
    const sources = sourcesIn(config);
    if (standIn.console !== undefined) sources.set(CONSOLE, standIn.console);
    const sourceOf = (point: string): string => sources.get(point) ?? missingMount(point);
    const leaveGuest = async (pid: number): Promise<void> => {
      for (const dir of allDirs(groupsOf(host.cgroups, standIn.monitor))) await writeGroup(dir, 'cgroup.procs', String(pid));
    };
    const returned = this.returnFiles(standIn, sourceOf, chargedGroups(host.cgroups, standIn.groups));
    await allEnded([returned, leaveGuest(standIn.init.pid), this.queueToGuest('add')]);
    const log = join(dirname(this.files.logFile), 'criu-restore.log');
    const command = this.command(standIn, [...this.saved.manifest.mounts.map(sourceOf), staged.rootfsPath], log);
    const job = {
      command,
      dir: this.files.dir,
      log,
      steps: ['post-setup-namespaces', 'post-restore', 'pre-resume', 'post-resume'],
      failure: 'CRIU failed to restore the container',
      advice: '. To do without its memory, use --stateless',
    };
    await withCriu(job, async (run) => {
      const nextStep = (limitMs: number): Promise<number> => {
        const timer = setTimeout(() => signalProcess(standIn.init, 'SIGKILL'), limitMs);
        return run.nextStep().finally(() => clearTimeout(timer));
      };
      const [readingMs, { sidecarPath }, { directory }] = [this.saved.bytes / SLOWEST_BYTES_PER_MS, this.paths, this.saved];
      const init = inspectProcess(await nextStep(STEP_MS + readingMs));
      if (init === undefined) throw new Fault('internal', 'The restored container has ended');
      await loadNetworkSettings(sidecarPath, init, directory, 'before');
      await nextStep(STEP_MS + readingMs);
      // Up to here a failure leaves the connections open, and the state as it was.
      await allEnded([
        loadConnections(sidecarPath, this.spec, directory),
        loadNetworkSettings(sidecarPath, init, directory, 'after').then(() => setSysctls(config, init.pid, this.spec.privileged)),
        delegateGroups(standIn.groups),
        leaveGuest(run.pid),
      ]);
      signal.throwIfAborted();
      this.requireLease();
      // CRIU is about to probe the peers. If the guest missed the answer to its ARP request, it would wait a second.
      await this.queueToGuest('del');
      await nextStep(STEP_MS);
      await requireConfinedLike(standIn.init.pid, init.pid, standIn.groups);
      await this.takeOver(standIn, init);
      await run.nextStep();
      run.release();
    });
  }

  private async findStandIn({ cgroups: layout }: HostFacts): Promise<StandIn> {
    const record = await readRunRecord(this.paths.runDir, this.spec.key);
    const cgroups = record && cgroupsAtStart(this.files.dir, record.init);
    if (record === undefined || cgroups === undefined) throw new Fault('internal', 'LXC did not report the process of the instance');
    const { major, minor } = deviceNumber((await ifPresent(lstat(`/proc/${record.init.pid}/root${CONSOLE}`)))?.rdev ?? 0);
    return { ...record, cgroups, groups: containerGroups(layout, cgroups), console: major === PTS_MAJOR ? `/dev/pts/${minor}` : undefined };
  }

  /** Gives the files that the start has made anew what the guest had in them. */
  private async returnFiles({ init, console }: StandIn, sourceOf: (point: string) => string, groups: readonly string[]): Promise<void> {
    const { directory, manifest } = this.saved;
    const task = [String(init.pid), init.startTicks];
    for (const [index, point] of manifest.archived.entries())
      await runOk(
        [this.paths.sidecarPath, 'tmpfs-archive', ...task, 'load', sourceOf(point), directory.archive(index), ...groups],
        TRANSFER,
      );
    const { application } = this.spec.init;
    if (application === undefined) return;
    const files = applicationFilesOf(this.paths, this.spec.key);
    for (const name of KEPT_FILES) {
      const content = await ifPresent(readFile(directory.file(name)));
      if (content !== undefined) await writeFile(files[name], content);
    }
    // As init.c has left them.
    const owner = { ...rootOf(this.spec.idmap), uid: hostIdOf(this.spec.idmap, 'uid', application.uid) ?? 0 };
    const [path, { mode, uid, gid }] =
      manifest.output === undefined ? [console, { ...owner, mode: 0o622 }] : [files.output, manifest.output];
    if (path === undefined) return;
    await chown(path, uid, gid);
    await chmod(path, mode);
  }

  /** A queue without room. CRIU restores the addresses before the sockets, and the kernel would reset a connection in between. */
  private async queueToGuest(action: 'add' | 'del'): Promise<void> {
    const lines = this.spec.nics.map(({ hostName }) => `qdisc ${action} dev ${hostName} root${action === 'add' ? ' pfifo limit 0' : ''}\n`);
    if (lines.length > 0) await runOk(['tc', '-batch', '-'], { input: lines.join('') });
  }

  /** @param sources Those of the manifest's mounts, and then the root. */
  private command({ init, cgroups, console }: StandIn, sources: readonly string[], log: string): [string, ...string[]] {
    const { criu, directory, manifest } = this.saved;
    const stage = join(this.paths.devicesDir, this.spec.key);
    return [
      this.paths.sidecarPath,
      ...['revive', String(init.pid), init.startTicks, statusPipeOf(this.paths, this.spec.key), console ?? '-'],
      ...[stage, String(sources.length), ...sources],
      ...[criu, 'restore', '--images-dir', directory.images, '--work-dir', stage, '--root', join(stage, String(sources.length - 1))],
      ...['--restore-detached', '--restore-sibling'],
      ...commonOptions(this.paths.sidecarPath, log),
      ...cgroupOptions(cgroups),
      ...manifest.mounts.flatMap((_, index) => ['--external', `mnt[${index}]:${join(stage, String(index))}`]),
      ...this.spec.nics.flatMap(({ name }) => ['--external', `netdev[${name}]:${name}`]),
      ...(manifest.terminal === undefined ? [] : ['--inherit-fd', `fd[3]:${manifest.terminal}`]),
      ...profileOptions(init.pid),
    ];
  }

  /** From here on the restored process is the container's first, for the fence too. */
  private async takeOver({ monitor }: StandIn, init: ProcessIdentity): Promise<void> {
    const { key, init: program } = this.spec;
    passConfinementTo(this.files.dir, init);
    writeRunRecord(this.paths.runDir, key, init, monitor);
    if (program.application !== undefined) await startDhcpClient(this.paths.sidecarPath, applicationFilesOf(this.paths, key), init.pid);
    // A member that fences itself looks for the record only once.
    this.requireLease();
    await this.saved.directory.unseal();
    await rm(join(this.files.dir, MARK));
  }

  private requireLease(): void {
    if (this.spec.leaseEpoch !== undefined) requireLease(this.paths.runDir, this.spec.leaseEpoch);
  }
}

function missingMount(point: string): never {
  throw invalid(`The saved state needs the mount ${quote(point)}, which the container does not get here. Start it with --stateless`);
}
