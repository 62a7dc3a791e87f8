import type { InstanceDriver, InstanceHandle } from '../driver.js';
import type { InstanceSpec } from '../spec/instance-spec.js';

/** Counters of a network interface as the instance sees it. */
export interface NetworkFigures {
  readonly device: string;
  readonly receivedBytes: number;
  readonly receivedPackets: number;
  readonly receivedErrors: number;
  readonly receivedDropped: number;
  readonly sentBytes: number;
  readonly sentPackets: number;
  readonly sentErrors: number;
  readonly sentDropped: number;
}

/** What a running instance uses and has used, for the metrics endpoint. Sizes in bytes. */
export interface InstanceFigures {
  readonly cpus: number;
  /** By CPU mode, such as `user` and `system`. VMs report more modes. */
  readonly cpuSeconds: readonly { readonly cpu: string; readonly mode: string; readonly seconds: number }[];
  /** By the name in the metrics of Incus, such as `MemTotal`. */
  readonly memoryBytes: Readonly<Record<string, number>>;
  readonly oomKills: number;
  readonly disks: readonly {
    readonly device: string;
    readonly readBytes: number;
    readonly reads: number;
    readonly writtenBytes: number;
    readonly writes: number;
  }[];
  readonly filesystems: readonly {
    readonly device: string;
    readonly type: string;
    readonly mountpoint: string;
    readonly sizeBytes: number;
    readonly freeBytes: number;
    readonly availableBytes: number;
  }[];
  /** The mount points that are missing in `filesystems`, because their disk does not answer. */
  readonly silentMounts?: readonly string[];
  readonly networks: readonly NetworkFigures[];
  readonly processes: number;
  /** Seconds since the Unix epoch: the instance's start, and its clock. Older agents of VMs report neither. */
  readonly bootTimeSeconds?: number | undefined;
  readonly timeSeconds?: number | undefined;
}

/** A running instance to be measured. */
export interface MeasuredInstance<Spec extends InstanceSpec = InstanceSpec> {
  readonly spec: Spec;
  readonly handle: InstanceHandle;
  /** Its mounts, each with its path on the host. The root file system has the mount point `/`. */
  readonly filesystems: readonly { readonly source: string; readonly mountpoint: string }[];
}

/** Ability to measure many instances in one go. */
export interface Measuring {
  /** @returns By instance ID. Instances that stopped during the call are left out. */
  measure(instances: readonly MeasuredInstance[]): Promise<ReadonlyMap<number, InstanceFigures>>;
}

export const canMeasure = (driver: InstanceDriver): driver is InstanceDriver & Measuring => 'measure' in driver;

/** The times of an instance that is measured by the host's clock. @param startedAt RFC 3339 */
export const hostTimes = (startedAt: string): Pick<InstanceFigures, 'bootTimeSeconds' | 'timeSeconds'> => ({
  bootTimeSeconds: Math.floor(Date.parse(startedAt) / 1000),
  timeSeconds: Math.floor(Date.now() / 1000),
});
