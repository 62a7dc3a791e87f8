import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { port } from '../../core/port.js';

interface Place {
  readonly name: string;
  readonly mounts: readonly { readonly isDependent: boolean; readonly isWritable: boolean }[];
  readonly isExcluded: boolean;
}

interface DataPlaces {
  readonly volumes: readonly (Place & { readonly volume: StorageVolumeRecord })[];
  readonly paths: readonly Place[];
}

/** `dataPlacesOf` of `projects/stacks/data-places.ts`. */
export type DataPlacesOf = (view: View, instances: readonly InstanceRecord[]) => DataPlaces;

export const DataPlacesOf = port('DataPlacesOf');
