/** `/1.0/instances`. Fields are in the order of the contract. */

import type { ConfigMap, DevicesMap } from '../values/config-map.js';
import type { InstanceBackup } from './instance-backup.js';
import type { InstancePostTarget } from './instance-migration.js';
import type { InstanceSnapshot } from './instance-snapshot.js';
import type { InstanceState, InstanceStatePut } from './instance-state.js';
import type { RunRequest } from './instance-run.js';

/** `PUT /1.0/instances`: one state change for every instance of the project. */
export interface InstancesPut {
  state: InstanceStatePut | null;
}

/** `POST /1.0/instances/{name}`: rename, move or migrate. The last three keys are capitalised in the contract. */
export interface InstancePost {
  name: string;
  migration: boolean;
  live: boolean;
  instance_only: boolean;
  target: InstancePostTarget | null;
  pool: string;
  project: string;
  allow_inconsistent: boolean;
  /** The instance is sent while it runs, and stops only for the last changes. Extension `instance_refresh_migration`. */
  refresh?: boolean;
  Config: ConfigMap | null;
  Devices: DevicesMap | null;
  Profiles: string[] | null;
}

/** `PUT /1.0/instances/{name}`, and the part of an instance a user may write. */
export interface InstancePut {
  architecture: string;
  config: ConfigMap;
  devices: DevicesMap;
  ephemeral: boolean;
  profiles: string[];
  restore?: string;
  /** With `restore`: only its files. Extension `instance_snapshot_disk_only_restore`. */
  disk_only?: boolean;
  /**
   * With `restore`. Empty: policy such as an egress list stays, except the keys of stock Incus. `keep`: those stay too. `rewind`: the
   * policy of the snapshot comes back. Extension `x_policy_rewind`.
   */
  x_policy?: string;
  stateful: boolean;
  description: string;
}

export interface InstanceRebuildPost {
  source: InstanceSource;
  /** Not of Incus. Also takes a running instance, which comes back if the new version does not work. Extension `x_instance_updates`. */
  x_update?: boolean;
  /** Keys that keep their values, although the former OCI image had the same. */
  x_keep?: string[];
  /**
   * The `VOLUME` paths of the OCI image whose data an update may delete. It is refused if a different one is on the root disk.
   * The update of a system container or a VM from its own source needs `/`.
   */
  x_discard?: string[];
  /** Seconds that the new version of an update has to become healthy. 0: until its health check fails. Extension `x_apply_updates`. */
  x_wait_timeout?: number;
}

/** `GET /1.0/instances/{name}`. */
export interface Instance extends InstancePut {
  created_at: string;
  expanded_config?: ConfigMap;
  expanded_devices?: DevicesMap;
  name: string;
  status: string;
  status_code: number;
  last_used_at: string;
  location: string;
  type: string;
  project: string;
}

/** An instance with `recursion=2`: everything a list wants to show. */
export interface InstanceFull extends Instance {
  backups: InstanceBackup[] | null;
  state: InstanceState | null;
  snapshots: InstanceSnapshot[] | null;
  /** Only in a list with `x-count-snapshots`, which has no `snapshots` and no `backups`. */
  x_snapshot_count?: number;
}

/** Where a new instance comes from. `type` is image, migration, copy or none. */
export interface InstanceSource {
  type: string;
  certificate: string;
  alias?: string;
  fingerprint?: string;
  properties?: Record<string, string>;
  server?: string;
  secret?: string;
  protocol?: string;
  'base-image'?: string;
  mode?: string;
  operation?: string;
  secrets?: Record<string, string>;
  source?: string;
  live?: boolean;
  instance_only?: boolean;
  refresh?: boolean;
  refresh_exclude_older?: boolean;
  /** A refresh also gives the instance the keys, devices and profiles of this request, in the same change as its files. */
  x_refresh_config?: boolean;
  /** Of a copy: `volatile.uuid.generation` and root pool of the source, with a space between. The copy fails if they have changed. */
  x_generation?: string;
  project?: string;
  allow_inconsistent: boolean;
}

/** `POST /1.0/instances`. */
export interface InstancesPost extends Omit<InstancePut, 'profiles'> {
  /** null asks for the profile `default`; an empty list asks for none. */
  profiles: string[] | null;
  name: string;
  source: InstanceSource;
  /** Cloud instance type such as `t1.micro`, turned into limits. */
  instance_type: string;
  type: InstanceTypeName;
  /** Extension `instance_create_start`. */
  start: boolean;
  /** Extension `x_runs`. */
  x_run?: RunRequest | null | undefined;
}

/** Empty in a request means container. */
export type InstanceTypeName = '' | 'container' | 'virtual-machine';

export const isInstanceTypeName = (name: string): name is InstanceTypeName =>
  name === '' || name === 'container' || name === 'virtual-machine';
