import type { ContentCheck } from '../layout/content-check.js';
import type { VolumeFileServers } from '../tree-driver/volume-file-servers.js';
import type { ContentChanges } from './content-changes.js';
import type { MountedPools } from './mounted-pools.js';
import type { NewTrees } from './new-trees.js';

/** What the contracts of the driver have in common. Each names the parts that it uses. */
export interface CephfsParts {
  readonly pools: MountedPools;
  readonly changes: ContentChanges;
  readonly trees: NewTrees;
  readonly servers: VolumeFileServers;
  readonly check: ContentCheck;
  /** Path of the native helper. */
  readonly sidecar: string;
}
