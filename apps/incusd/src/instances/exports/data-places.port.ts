import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import { port } from '../../core/port.js';

interface Place {
  readonly name: string;
  readonly mounts: readonly { readonly isDependent: boolean }[];
}

/** `dataPlacesOf` of `projects/stacks/data-places.ts`. */
export type DataPlacesOf = (view: View, instances: readonly InstanceRecord[]) => Readonly<Record<'volumes' | 'paths', readonly Place[]>>;

export const DataPlacesOf = port('DataPlacesOf');
