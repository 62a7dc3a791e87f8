/** A volume keeps its mark when it is moved or renamed, and the disks of its services follow it. The file of the stack does not. */
import { invalid } from '@incus/base/fault.js';
import { type ApplyObject, applyTitle } from '@incus/api/server/apply.js';
import { type Marked, markedObjects } from '@incus/db/repositories/projects/applied-objects.repository.js';
import { findAppliedSet } from '@incus/db/repositories/projects/applied-sets.repository.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { markPrefix, objectUrl } from './object-names.js';
import { objectsOfSets } from './set-objects.js';

export interface StackVolume extends Marked {
  /** Its link when the stack last described it. */
  readonly describedUrl: string;
}

/** The volumes that have the data of a stack, wherever they are now. A copy has the mark too, but counts only in place of its source. */
export function volumesOfStack(view: View, project: string, set: string): StackVolume[] {
  const prefix = markPrefix(project, set);
  const marked = markedObjects(view, 'volume', prefix);
  if (marked.length === 0) return [];
  const volumes = marked
    .filter((one) => one.project === effectiveProject(view, project, 'storage.volumes'))
    .map((one) => ({ ...one, project, describedUrl: one.mark.slice(prefix.length) }));
  const present = new Set(volumes.map((one) => objectUrl(one)));
  const disks = objectsOfSets(view, prefix, ['instance']).flatMap(({ id }) => Object.values(findInstanceById(view, id)?.devices ?? {}));
  const written = findAppliedSet(view, project, set)?.written ?? {};
  return volumes.filter((one) => {
    if (present.has(one.describedUrl)) return objectUrl(one) === one.describedUrl;
    if (disks.some(({ pool, source }) => pool === one.pool && source?.split('/')[0] === one.name)) return true;
    // A rename of an unused volume is the way to set it aside.
    return Object.hasOwn(written, one.describedUrl) && nameIn(one.describedUrl) === nameIn(objectUrl(one));
  });
}

const nameIn = (url: string): string | undefined => url.split('/').at(-1);

/**
 * For a volume of the file that does not exist.
 * @param others Those of {@link volumesOfStack} that the run neither describes nor prunes.
 * @throws Fault `invalid` if one of them has its data
 */
export function refuseEmptyTwin(wanted: ApplyObject, others: readonly StackVolume[]): void {
  const twin = others.find(({ name, describedUrl }) => name === wanted.name || describedUrl === objectUrl(wanted));
  if (twin === undefined) return;
  const fields = [
    ...(twin.name === wanted.name ? [] : [`"name: ${twin.name}"`]),
    ...(twin.pool === wanted.pool ? [] : [`"x-incus: {pool: ${twin.pool}}"`]),
  ];
  throw invalid(
    `It would be empty, because its data is in ${applyTitle(twin)}. Give the volume ${fields.join(' and ')} in the file, or move the data with "incus storage volume move"`,
  );
}
