import { Fault } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { containerGroups, controllerDir, removeGroup, writeGroup } from '../../host/kernel/cgroup.js';
import { isRunning } from '../../host/kernel/detached.js';
import { cpusOfNodes } from '../../host/resources/numa-nodes.js';
import type { DriverEvents, InstanceRef, StopTarget } from '../driver.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import { cgroupsAtStart } from './confinement-record.js';
import { assignCpus, formatCpuset } from './cpu-assignment.js';
import { allDirs, givenCpus, groupsOf } from './lxc-cgroups.js';
import { killInit } from './lxc-freezer.js';
import { namespaceOf } from './lxc-guests.js';
import { ContainerHelpers } from './container-helpers.js';
import type { HostFacts } from './lxc-host.js';
import { filesOf, type LxcPaths } from './lxc-start.js';
import { readRunRecord, type RunRecord } from '../run-record.js';
import { wasFenced } from '../lease/member-lease.js';
import type { RunningContainer } from './running-container.js';
import { sidecarAgent } from '../../host/helpers/sidecar-agent.js';

/** The message is that of Incus. */
export const notRunning = (cause?: unknown): Fault => new Fault('invalid', 'Instance is not running', coded('instance-stopped'), { cause });

/** The containers that run on this host. It watches their monitors, and spreads the CPUs over them. */
export class RunningContainers {
  private readonly byKey = new Map<string, RunningContainer>();

  constructor(
    private readonly paths: LxcPaths,
    private readonly host: () => HostFacts,
    private readonly onStopped: DriverEvents['stopped'],
  ) {}

  /** Unlike {@link find}, this reads no file. */
  get watched(): ReadonlyMap<string, RunningContainer> {
    return this.byKey;
  }

  /** The running container, also one that an earlier daemon started. */
  async find(ref: InstanceRef): Promise<RunningContainer | undefined> {
    const known = this.byKey.get(ref.key);
    if (known !== undefined) return known;
    const record = await readRunRecord(this.paths.runDir, ref.key);
    if (record === undefined || !isRunning(record.monitor)) return undefined;
    return this.adopt(ref, record);
  }

  async require(ref: InstanceRef): Promise<RunningContainer> {
    const container = await this.find(ref);
    if (container === undefined || !isRunning(container.record.init)) throw notRunning();
    return container;
  }

  /** Starts watching a container, so that its stop is reported. */
  adopt(ref: InstanceRef, record: RunRecord): RunningContainer {
    const recorded = cgroupsAtStart(filesOf(this.paths, ref.key).dir, record.init);
    const isRecorded = recorded !== undefined;
    const groups = isRecorded ? containerGroups(this.host().cgroups, recorded) : groupsOf(this.host().cgroups, record.init);
    const monitorGroups = groupsOf(this.host().cgroups, record.monitor);
    const cpus = givenCpus(this.host(), groups);
    const known = this.byKey.get(ref.key);
    if (known !== undefined) return known;
    let settle = (): void => undefined;
    const ended = new Promise<void>((resolve) => (settle = resolve));
    const container: RunningContainer = {
      id: ref.id,
      key: ref.key,
      record,
      pidNamespace: namespaceOf(record.init),
      groups,
      monitorGroups,
      target: undefined,
      cpus,
      sessions: new Set(),
      helpers: new ContainerHelpers(this.paths, this.host().cgroups, { key: ref.key, record, groups, isRecorded }),
      isRecorded,
      silent: false,
      ended,
    };
    this.byKey.set(ref.key, container);
    sidecarAgent.watch(record.monitor, () => void this.onMonitorGone(container).finally(settle));
    return container;
  }

  onStopping(key: string, target: StopTarget): void {
    const container = this.byKey.get(key);
    if (container !== undefined) container.target = target;
  }

  private async onMonitorGone(container: RunningContainer): Promise<void> {
    for (const session of container.sessions) session.kill('SIGKILL');
    await this.cleanUpAfterMonitor(container);
    await container.startReported;
    if (this.byKey.get(container.key) === container) this.byKey.delete(container.key);
    const isFenced = wasFenced(this.paths.runDir, container.key);
    if (!container.silent) this.onStopped({ key: container.key, id: container.id }, isFenced ? 'fenced' : (container.target ?? 'stop'));
  }

  /** Cleans up after a monitor that was killed, or whose start failed. After a normal stop there is nothing to do. */
  private async cleanUpAfterMonitor(container: RunningContainer): Promise<void> {
    const { record, groups, monitorGroups, target, helpers } = container;
    if (target === undefined) {
      // Nothing awaits this method. If the thaw fails, the container stays known, and a forced stop reports the error.
      if (isRunning(record.init)) await Promise.allSettled([killInit(this.paths.sidecarPath, container)]);
      await new Promise<void>((resolve) => sidecarAgent.watch(record.init, resolve));
    }
    await helpers.end();
    // Only groups LXC made for this container: a path would be the host's own if a process had never been moved.
    const dirs = [...allDirs(groups), ...allDirs(monitorGroups)].filter((dir) => /\/lxc\.(payload|monitor)\./.test(dir));
    // A cgroup that cannot be removed blocks nothing: LXC uses a different name at the next start.
    await Promise.all(dirs.map((dir) => removeGroup(dir).catch(() => false)));
  }

  chooseCpus({ key, config }: Pick<ContainerSpec, 'key' | 'config'>): readonly number[] | undefined {
    const others = [...this.byKey.values()].filter((container) => container.key !== key);
    const taken = others.flatMap(({ cpus }) => (cpus === undefined ? [] : [cpus]));
    const { onlineCpus, numaNodes } = this.host();
    return assignCpus(config['limits.cpu'], onlineCpus, taken, cpusOfNodes(config['limits.cpu.nodes'], numaNodes, taken));
  }

  async pin(container: RunningContainer, spec: ContainerSpec): Promise<void> {
    const { cgroups, onlineCpus } = this.host();
    const dir = controllerDir(cgroups, container.groups, 'cpuset');
    if (dir === undefined) return;
    container.cpus = this.chooseCpus(spec);
    await writeGroup(dir, 'cpuset.cpus', formatCpuset(container.cpus ?? onlineCpus));
  }
}
