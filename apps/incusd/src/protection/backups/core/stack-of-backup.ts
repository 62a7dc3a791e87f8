import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { findSeries } from '@incus/db/repositories/backups/backup-series.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { seriesOfStack } from '@incus/db/repositories/stacks/stack-series.repository.js';
import { findStack } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { View } from '@incus/db/store/store.js';
import { instancesOfStack } from '../../../projects/stacks/policy-adoption.js';
import { dataPlacesOf } from '../../../projects/stacks/data-places.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';

/**
 * The present services of the stack that a backup was made of. A stack that release 0.4.0 has taken down is known by its volumes.
 * @returns Undefined if the project does not have that stack, or only a different one of its name.
 */
export function presentServicesOf(view: View, project: string, backup: RepositoryBackup): InstanceRecord[] | undefined {
  const stack = backup.stack && !backup.foreign ? findStack(view, project, STACK_SET_PREFIX + backup.stack.name) : undefined;
  if (stack === undefined) return undefined;
  const services = instancesOfStack(view, stack.id);
  const volumes = dataPlacesOf(view, services).volumes.filter(({ volume }) => volume.config[APPLY_KEYS.set]);
  const own = [...seriesOfStack(view, stack.id), ...volumes.map(({ volume: { id } }) => findSeries(view, { kind: 'volume', id })?.name)];
  return [backup, ...(backup.volumes ?? [])].some(({ series }) => own.includes(series)) ? services : undefined;
}
