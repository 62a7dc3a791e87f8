import type { OptimizedBackups } from '../contract/backups.js';
import type { ReplicaStreams } from '../contract/replicas.js';
import type { PoolSpec, VolumeRef } from '../contract/specs.js';
import type { Transfers } from '../contract/transfers.js';
import type { StorageDriverDefinition } from '../driver.js';
import type { ContentCheck } from '../layout/content-check.js';
import type { TransferType } from '../transport/volume-transfer.js';
import type { TreeBackEnd } from '../trees/back-end.js';
import type { OpenPools } from './open-pools.js';
import type { TreeRestores } from './tree-restores.js';
import type { TreeStaging } from './tree-staging.js';
import type { VolumeFileServers } from './volume-file-servers.js';

/** What the contracts of one tree driver have in common. Each names the parts that it uses. */
export interface TreeParts {
  readonly definition: StorageDriverDefinition;
  readonly backEnd: TreeBackEnd;
  readonly pools: OpenPools;
  readonly staging: TreeStaging;
  readonly restores: TreeRestores;
  readonly files: VolumeFileServers;
  readonly check: ContentCheck;
  /** Path of the native helper. */
  readonly sidecar: string;
}

/** The stream format of a back end that has one. Transfers prefer it to rsync when both sides offer its `type`. */
export interface NativeStreams extends Pick<Transfers, 'send' | 'receive' | 'replicate'>, Partial<Pick<Transfers, 'canStreamSnapshots'>> {
  readonly type: TransferType;
  readonly backups: OptimizedBackups;
  readonly replicas: NativeReplicas;
}

/** What replication needs of a back end with a stream format. */
export interface NativeReplicas extends ReplicaStreams {
  /** Gives a new clone of a volume an ID, if it can be sent as a stream. */
  seal(pool: PoolSpec, tree: VolumeRef): Promise<void>;
  /** Creates a writable clone of a tree with an ID, for which that tree can be the base of a stream. */
  branch(pool: PoolSpec, tree: VolumeRef, path: string): Promise<void>;
  /** Frees the removed replica trees that a tree or volume was cloned from. */
  freeAncestors?(pool: PoolSpec, volume: VolumeRef): Promise<void>;
}
