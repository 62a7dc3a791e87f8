import type { ContainerGroups } from '../../host/kernel/cgroup.js';
import type { StopTarget } from '../driver.js';
import type { RunRecord } from '../run-record.js';
import type { DhcpClient } from './dhcp-client.js';
import type { InterceptionSupervisor } from './interception-supervisor.js';

/** A process of ours that serves one instance. */
export interface Helper {
  kill(signal: NodeJS.Signals): void;
}

/** What the driver knows about a container while it runs. Nothing of it is needed to find the container again. */
export interface RunningContainer {
  /** Changes if the instance's row is recreated while the container runs. */
  id: number;
  readonly key: string;
  readonly record: RunRecord;
  /** The PID namespace of its init process; empty if that exited before it was read. */
  readonly pidNamespace: string;
  readonly groups: ContainerGroups;
  /** The cgroups of its monitor, which LXC keeps separate. */
  readonly monitorGroups: ContainerGroups;
  /** How the container stops, once its hook has reported that. */
  target: StopTarget | undefined;
  /** CPUs given to it, for balancing; undefined when it may use all. */
  cpus: readonly number[] | undefined;
  /** Helper processes inside its namespaces that must not outlive it, such as file servers. */
  readonly helpers: Set<Helper>;
  /** Undefined without system call interception. */
  readonly interception: InterceptionSupervisor | undefined;
  /** Undefined for a system container. */
  readonly dhcp: DhcpClient | undefined;
  /** Resolves after the start has returned. A short command can end before that, and its end must be reported second. */
  startReported?: Promise<void>;
  /** See `InstanceDriver.withFormerMounts`. */
  readonly hasFormerMounts: boolean;
  /** Undefined until the first check. */
  hasOutputLog?: boolean;
  /** Set for a failed start, whose stop is not reported: the daemon never saw the container run. */
  silent: boolean;
  /** The driver has killed it, so its end is no crash. */
  isKilled?: true;
  /** Resolves when its processes are gone. */
  readonly ended: Promise<void>;
}
