import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';

/** An instance as admission judges it. An `InstanceRecord` is one. */
export interface JudgedInstance {
  /** Undefined: it has no row yet. */
  readonly id?: number | undefined;
  readonly project: string;
  readonly name: string;
  readonly type: 'container' | 'virtual-machine';
  readonly nodeId: number;
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
  readonly expandedConfig: ConfigMap;
  readonly expandedDevices: DevicesMap;
}

/** An object as it is stored, and as it is about to be. */
export interface Change<T> {
  /** Undefined: the object is new. */
  readonly before: T | undefined;
  readonly after: T;
  /** `after` comes from a snapshot, an export or a backup, so its disks may name volumes that are gone. */
  readonly isRestore?: boolean | undefined;
}
