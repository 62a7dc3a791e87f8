import { readSmallFile } from '../../host/files/if-present.js';
import { HelperGroup } from '../../host/helpers/helper-group.js';
import type { HelperKindName } from '../../host/helpers/helper-kinds.js';
import { readHelperRecord } from '../../host/helpers/helper-record.js';
import { launchForking } from '../../host/helpers/launch.js';
import { type GuestPlan, Helper, type HelperPlan } from '../../host/helpers/supervisor.js';
import { type CgroupLayout, helperGroups, type ContainerGroups, joinableGroups, joinGroups, readGroup } from '../../host/kernel/cgroup.js';
import type { ProcessIdentity } from '../../host/kernel/detached.js';
import { existsSync } from '../../host/lanes/blocking.js';
import { readFile, rename, writeFile } from '../../host/lanes/files.js';
import { Relays } from '../proxies/relays.js';
import type { RunRecord } from '../run-record.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import { type ApplicationFiles, applicationFilesOf } from './application-files.js';
import { dhcpCommand, saveDhcpCommand, startDhcpClient } from './application-network.js';
import { interceptionPolicy } from './interception.js';
import { filesOf, type InstanceFiles, type LxcPaths, stampsCommandOf } from './lxc-start.js';
import { lxcfsRecordOf } from './own-lxcfs.js';

interface Container {
  readonly key: string;
  readonly record: RunRecord;
  readonly groups: ContainerGroups;
  /** Without a confinement record, its process for the times of output has no record either, and ends by itself. */
  readonly isRecorded: boolean;
}

/** The helpers of one running container. The files of its start say which it has. LXC's hooks start most of them the first time. */
export class ContainerHelpers {
  readonly relays: Relays;
  /** It has the same limits as the container. */
  readonly group: HelperGroup;
  /** While it is missing, the container's intercepted calls wait. */
  readonly intercept: Helper | undefined;
  private readonly dhcp: Helper | undefined;
  private readonly stamps: Helper | undefined;
  /** They end by themselves, when they have served the container to its end. */
  private readonly lasting: Helper[] = [];
  private readonly owner: GuestPlan;
  private readonly files: InstanceFiles;
  private readonly application: ApplicationFiles;

  constructor(
    paths: LxcPaths,
    cgroups: CgroupLayout,
    private readonly container: Container,
  ) {
    const { key, record, groups } = container;
    const files = (this.files = filesOf(paths, key));
    const { dhcpRecord, stampsRecord, outputRecord } = (this.application = applicationFilesOf(paths, key));
    this.group = new HelperGroup(key, (file) => readGroup(groups.unified, file));
    const beside = (pid: number): Promise<void> => this.group.join(pid);
    const inside = (pid: number): Promise<void> => joinGroups(pid, helperGroups(cgroups, groups));
    this.owner = { name: key, guest: { init: record.init, charge: cgroups.kind === 'unified' ? beside : inside } };
    this.relays = new Relays(paths, this.owner);
    if (existsSync(files.interceptPolicy))
      this.intercept = this.keep('intercept', files.interceptRecord, { start: () => this.startIntercept() });
    if (existsSync(dhcpRecord))
      this.dhcp = this.keep('dhcp', dhcpRecord, { start: () => startDhcpClient(files.sidecarPath, this.application, record.init.pid) });
    if (container.isRecorded && /^lxc\.hook\.start-host = .* stamps /m.test(readSmallFile(files.config) ?? ''))
      this.stamps = this.keep('stamps', stampsRecord, { start: () => this.startStamps() });
    if (existsSync(outputRecord)) this.lasting.push(this.keep('output', outputRecord));
    const lxcfsRecord = lxcfsRecordOf(files.dir);
    // Never inside: the container's processes wait for it, also while the container is out of memory.
    if (existsSync(lxcfsRecord)) this.lasting.push(this.keep('lxcfs', lxcfsRecord, { guest: { init: record.init, charge: beside } }));
  }

  /** Takes effect with the next intercepted call. */
  async allowCalls(config: Readonly<Record<string, string>>): Promise<void> {
    const path = this.files.interceptPolicy;
    const policy = interceptionPolicy(config);
    if (this.intercept === undefined || (await readFile(path, 'utf8')) === policy) return;
    await writeFile(`${path}.new`, policy, { mode: 0o600 });
    await rename(`${path}.new`, path);
  }

  /** Starts a new DHCP client for a changed set of NICs. @throws Fault `internal` */
  async configureNics(spec: ContainerSpec): Promise<void> {
    if (this.dhcp === undefined) return;
    await saveDhcpCommand(this.application, dhcpCommand(this.files.sidecarPath, this.application, spec));
    await this.dhcp.replace();
  }

  /** Call when the container has stopped: they keep its cgroups busy, and the next start needs the addresses of its relays. */
  async end(): Promise<void> {
    // The process of interception first gets time to kill its workers.
    await Promise.allSettled([
      this.intercept?.stop(0),
      ...[this.dhcp, this.stamps, ...this.relays.helpers].map(async (one) => one?.stop()),
    ]);
    await this.release();
  }

  async release(): Promise<void> {
    for (const helper of [this.intercept, this.dhcp, this.stamps, ...this.relays.helpers, ...this.lasting]) await helper?.release();
  }

  private keep(kind: HelperKindName, record: string, plan: Partial<HelperPlan<ProcessIdentity>> = {}): Helper {
    return new Helper({ ...this.owner, kind, find: () => readHelperRecord(record), ...plan }).keep();
  }

  private startIntercept(): Promise<ProcessIdentity> {
    const { sidecarPath, dir, interceptLog, interceptRecord } = this.files;
    const { record, groups } = this.container;
    const processes = [record.init, record.monitor].flatMap(({ pid, startTicks }) => [String(pid), startTicks]);
    const failure = 'Failed to start system call interception';
    return launchForking([sidecarPath, 'intercept', dir, interceptLog, ...processes, ...joinableGroups(groups)], interceptRecord, failure);
  }

  private startStamps(): Promise<ProcessIdentity> {
    const failure = 'Failed to record the times of output';
    return launchForking(stampsCommandOf(this.files, this.application), this.application.stampsRecord, failure, this.asHook());
  }

  private asHook(): { readonly env: Readonly<Record<string, string>> } {
    return { env: { LXC_PID: String(this.container.record.init.pid) } };
  }
}
