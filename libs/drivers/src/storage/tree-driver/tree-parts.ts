import type { OptimizedBackups } from '../contract/backups.js';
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
}
