import type { DevicesMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import { FORK_OWNER_KEY, forkCopiesOf } from '@incus/db/repositories/storage/fork-copies.js';
import { refuseDependentDisks } from '../../../storage/core/dependent-rules.js';

/** A migration carries only the root volume, and a client that moves an instance deletes the source afterwards. @throws Fault `invalid` */
export const refuseMigratedDependents = (devices: DevicesMap): void =>
  refuseDependentDisks(
    devices,
    'be sent to a different server, or copied to a different member',
    'Use "incus export" and "incus import". Within a cluster, copy it on its member, and move the copy',
  );

/** The same holds for the volumes of a fork in shared pools. @throws Fault `invalid` */
export function refuseMigratedForkCopies(view: View, fork: InstanceRecord): void {
  const names = forkCopiesOf(view, fork).map(({ pool, name }) => quote(`${pool}/${name}`));
  if (names.length === 0) return;
  throw invalid(
    `A fork cannot be migrated while it owns volumes (${names.join(', ')}), because a move would delete them. ` +
      `Unset ${quote(FORK_OWNER_KEY)} on each, and copy them separately`,
  );
}
