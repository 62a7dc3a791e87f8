import type { PlannedChange } from '@incus/drivers/storage/contract/volumes.js';
import { port } from '../../core/port.js';
import type { Place } from '../../core/changes/records.js';

/** Protects the objects of the operator and of other programs in a pool. Implemented by the storage feature. */
export interface ForeignObjects {
  /**
   * Call before the first step of a change, so that a refusal leaves files, rows and a running instance as they were.
   * @param change `snapshot` is the one that is restored or deleted.
   * @throws Fault `conflict`: see `Volumes.checkForeignObjects`
   */
  check(
    volume: Place & { readonly type: string },
    change: Omit<PlannedChange, 'storedSnapshots'> & { readonly snapshot?: string },
  ): Promise<void>;
}

export const ForeignObjects = port('ForeignObjects');
