/** A new image can migrate its data, and the old version must not start on the result. So an update needs a way back, or the user's choice. */
import type { ApplyChange, ApplyMessage, ApplyObject, ApplyPlan } from '@incus/api/server/apply.js';
import { ROLLBACK_KEY, rollbackChoiceOf } from '@incus/api/server/stack-rollback-key.js';
import { isFalse } from '@incus/api/values/go-text.js';
import { WITHOUT_DATA } from '../../../projects/stacks/data-places.js';
import { sourceOf } from '../../../projects/stacks/host-mounts.js';
import { nameOf } from '../../../projects/stacks/object-names.js';
import type { Service } from '../../../projects/stacks/stack-services.js';
import type { Mount } from '../../../projects/stacks/workloads.js';
import { withDependencies } from './dependencies.js';
import { serviceGraph } from './service-graph.js';

interface Update {
  readonly plan: ApplyPlan;
  readonly objects: readonly ApplyObject[];
  readonly services: readonly Service[];
  /** The writable ones of the services. */
  readonly mounts: readonly Mount[];
  /** Those that the checkpoint has. */
  readonly hostPaths: readonly string[];
  /** Why a rollback would restore no data at all. */
  readonly obstacle: string | undefined;
}

export const changesImage = ({ action, differences }: ApplyChange): boolean =>
  action === 'update' && differences.some(({ field }) => field === 'image');

/** The errors for the plan of an update that rolls back when it fails. */
export function wayBackErrors({ plan, objects, services, mounts, hostPaths, obstacle }: Update): ApplyMessage[] {
  const renewed = plan.changes.filter(changesImage);
  const [first] = renewed;
  if (first === undefined) return [];
  const graph = serviceGraph(
    services,
    objects.filter(({ kind }) => kind === 'instance'),
  );
  const reached = withDependencies(
    graph,
    renewed.map(({ name }) => name),
  );
  const exposed = graph.filter(({ name, config }) => reached.includes(name) && rollbackChoiceOf(config) !== 'keep');
  // The update that needs the choice may be the one that brings it.
  const written = mounts.flatMap((mount) => {
    const disk = exposed.find(({ name }) => name === mount.instance.name)?.devices[mount.device];
    const choice = disk?.['source.backup'] || mount.disk['source.backup'];
    return disk === undefined || isFalse(choice) || WITHOUT_DATA.test(sourceOf(mount.disk)) ? [] : { ...mount, choice };
  });
  const error = (cause: string, choice: string): ApplyMessage => ({
    ...nameOf(first),
    x_code: 'choice-required',
    message: `A failed update could leave the old version on data that the new one has changed: ${cause}. ${choice}, or add --no-rollback`,
  });
  if (obstacle !== undefined && written.length > 0) {
    const writers = [...new Set(written.map(({ instance }) => instance.name))];
    return [error(obstacle, `To accept that, set ${ROLLBACK_KEY}=keep on ${writers.join(' and ')}`)];
  }
  return written
    .filter(({ volume, disk, choice }) => volume === undefined && !choice && !hostPaths.includes(sourceOf(disk)))
    .map(({ instance, device, disk }) =>
      error(
        `${sourceOf(disk)} is neither included in rollbacks nor excluded`,
        `Give its mount "x-incus: {backup: true}" or "false", or set source.backup on disk ${device} of ${instance.name}`,
      ),
    );
}
