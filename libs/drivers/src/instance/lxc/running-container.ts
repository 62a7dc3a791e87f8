import type { ContainerGroups } from '../../host/kernel/cgroup.js';
import type { StopTarget } from '../driver.js';
import type { RunRecord } from '../run-record.js';
import type { ContainerHelpers } from './container-helpers.js';

/** It serves one client of an instance, as a file server does. */
export interface SessionProcess {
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
  /** They are inside its namespaces, and must not outlive it. */
  readonly sessions: Set<SessionProcess>;
  readonly helpers: ContainerHelpers;
  /** Resolves after the start has returned. A short command can end before that, and its end must be reported second. */
  startReported?: Promise<void>;
  /** Resolves when the last attempt to save its memory has ended. */
  saving?: Promise<unknown>;
  /** It has a confinement record. Without one it runs and stops, but no process may enter it. */
  readonly isRecorded: boolean;
  /** Undefined until the first check. */
  hasOutputLog?: boolean;
  /** Set for a failed start, whose stop is not reported: the daemon never saw the container run. */
  silent: boolean;
  /** The driver has killed it, so its end is no crash. */
  isKilled?: boolean;
  /** Resolves when its processes are gone. */
  readonly ended: Promise<void>;
}
