/**
 * What a client needs to offer storage drivers and network types without knowing their names. Extension `x_drivers`.
 *
 * | Route | Does |
 * |---|---|
 * | `GET /1.0/metadata/x-drivers` | Returns the {@link Drivers}. `GET /1.0` says which storage drivers a host can use |
 * | `GET /1.0/storage-pools/{pool}/x-capabilities` | Returns the {@link PoolAbilities} of one pool |
 */

import type { ConfigMap } from '../values/config-map.js';

export interface PoolAbilities {
  /** All members see the same content. */
  shared: boolean;
  /** It holds instances, and custom volumes of every type. */
  instances: boolean;
  /** It holds custom filesystem volumes. */
  volumes: boolean;
  /** What serves its buckets: the daemon, a gateway on the network, or nothing. */
  buckets: 'daemon' | 'gateway' | 'none';
}

/** One question of the form for a new pool. */
export interface PoolField {
  key: string;
  label: string;
  /** `disk`: an empty disk of the member, which is formatted. */
  type: 'text' | 'number' | 'size' | 'bool' | 'disk';
  required?: boolean;
  /** What applies if it is left empty. */
  placeholder?: string;
  hint?: string;
}

/** One way to give a new pool its storage. */
export interface PoolSource {
  /** Such as `disk`, `loop`, `new` or `existing`. */
  name: string;
  label: string;
  /** Keys that this choice sets. */
  config?: ConfigMap;
  fields: PoolField[];
}

export interface StorageDriverGuide {
  label: string;
  summary: string;
  /** Clients offer the lowest first. */
  rank: number;
  /** The best first. */
  sources: PoolSource[];
  /** What the deletion of a pool does to its storage. */
  deletion: string;
}

export interface StorageDriverInfo extends StorageDriverGuide {
  name: string;
  /** Of a pool with the default configuration. */
  capabilities: PoolAbilities;
}

export interface NetworkTypeGuide {
  label: string;
  summary: string;
  /** Its page of the manual, such as `networks/mesh`. */
  manual: string;
}

export interface NetworkTypeInfo extends NetworkTypeGuide {
  name: string;
  /** `external`: it stands for a host interface, and has no subnets of its own. `uplink`: its key `network` names its way out. */
  routed_by: 'host' | 'uplink' | 'external';
  can_be_uplink: boolean;
  /** It is one segment across all members. */
  spans_members: boolean;
  /** Projects with `features.networks` may have it. */
  in_projects: boolean;
  /** The daemons connect the members by tunnels, which `mesh.encrypted` encrypts. Its listen addresses can float. */
  tunnels: boolean;
  /** What a forward belongs to. */
  forwards: 'member' | 'cluster' | 'none';
  load_balancers: boolean;
}

export interface Drivers {
  storage: StorageDriverInfo[];
  network: NetworkTypeInfo[];
}
