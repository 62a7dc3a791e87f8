/** `/1.0/instances/{name}/snapshots`. Fields are in the order of the contract. */

import type { ConfigMap, DevicesMap } from '../values/config-map.js';
import type { InstancePostTarget } from './instance-migration.js';

export interface InstanceSnapshotsPost {
  name: string;
  stateful: boolean;
  expires_at: string | null;
}

export interface InstanceSnapshotPost {
  name: string;
  migration: boolean;
  target: InstancePostTarget | null;
  live?: boolean;
}

export interface InstanceSnapshotPut {
  expires_at: string;
}

export interface InstanceSnapshot extends InstanceSnapshotPut {
  architecture: string;
  config: ConfigMap;
  created_at: string;
  /** That of the instance when the snapshot was taken. */
  description?: string;
  devices: DevicesMap;
  ephemeral: boolean;
  expanded_config?: ConfigMap;
  expanded_devices?: DevicesMap;
  last_used_at: string;
  name: string;
  profiles: string[];
  stateful: boolean;
  size: number;
}
