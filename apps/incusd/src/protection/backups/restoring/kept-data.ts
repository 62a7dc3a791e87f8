/** The snapshots that keep what a restore in place replaces. */
import { randomBytes } from 'node:crypto';
import type { View } from '@incus/db/store/store.types.js';
import { type ApplyName, applyTitle } from '@incus/api/server/apply.js';
import { ownerOfDependent } from '@incus/db/repositories/storage/dependent-volumes.js';
import { requireSnapshotsAllowed } from '@incus/db/repositories/admission/project-rules.js';
import { Fault, faultFrom } from '@incus/base/fault.js';
import { IncusError } from '@incus/client/api-error.js';
import { IncusClient } from '@incus/client/incus-client.js';
import { Undo } from '@incus/base/undo.js';
import { ApplySteps } from '@incus/client/apply-steps.js';
import { because } from '@incus/base/refusal.js';
import { clock } from '../../../core/clock.js';
import type { NewContent } from '../../../storage/volume-exports/volume-replacements.js';
import type { Caller } from '../../../core/access/caller.js';
import { mayRequest } from '../../../projects/stacks/request-rights.js';
import { objectUrl, withTarget } from '../../../projects/stacks/object-names.js';
import type { InPlacePlan } from './in-place-plan.js';

const KEPT_MS = 30 * 86_400_000;

/** It ends with the milliseconds and a random part, so that names sort by their time. */
export const KEPT_NAME = /^before-restore-\d{8}-\d{6}-\d{3}[0-9a-f]{4}$/;

export function keptName(): string {
  const [time = '', fraction = ''] = new Date(clock.nowMs()).toISOString().replace(/[-:Z]/g, '').replace('T', '-').split('.');
  return `before-restore-${time}-${fraction}${randomBytes(2).toString('hex')}`;
}

export const snapshotUrl = (object: ApplyName, ...below: string[]): string =>
  withTarget(objectUrl(object, 'snapshots', ...below), object.location === 'none' ? '' : object.location);

/** The snapshot of an instance includes its dependent volumes. */
export function keptObjects(view: View, project: string, { instances, volumes }: InPlacePlan): ApplyName[] {
  const isCovered = ({ volume }: NewContent): boolean =>
    instances.some(({ instance }) => instance.id === ownerOfDependent(view, volume)?.id);
  return [
    ...instances.map(({ instance: { name } }): ApplyName => ({ kind: 'instance', project, name, pool: '', location: '' })),
    ...volumes
      .filter((one) => !isCovered(one))
      .map(({ volume: { name, pool, location } }): ApplyName => ({ kind: 'volume', project, name, pool, location })),
  ];
}

/** Why no snapshots are taken. Release 0.3.0 restored in these cases too. */
export function whyNotKept(view: View, caller: Caller, plan: InPlacePlan): string | undefined {
  const objects = keptObjects(view, caller.project, plan);
  if (
    plan.volumes.some(
      ({ volume }) => ownerOfDependent(view, volume) && objects.some((one) => one.pool === volume.pool && one.name === volume.name),
    )
  )
    return 'a dependent volume has no snapshots of its own';
  if (!objects.every((one) => mayRequest(view, caller, 'POST', one, objectUrl(one, 'snapshots')))) return 'you may not take snapshots';
  try {
    requireSnapshotsAllowed(view, caller.project, plan.instances.length + plan.volumes.length);
    return undefined;
  } catch (error) {
    if (error instanceof Fault) return 'the project blocks snapshots, or has reached limits.snapshots';
    throw error;
  }
}

export async function keepData(client: IncusClient, objects: readonly ApplyName[], name: string, undo: Undo): Promise<void> {
  const steps = new ApplySteps(client, {});
  const expires_at = new Date(clock.nowMs() + KEPT_MS).toISOString();
  for (const object of objects) {
    await steps.send('POST', snapshotUrl(object), { body: { name, expires_at } }).catch((error: unknown) => {
      // The answer to a request is meant for clients already.
      const cause = error instanceof IncusError ? new Fault('internal', error.message) : error;
      const { kind, message, detail } = faultFrom(`Nothing was changed. Failed to take a snapshot of ${applyTitle(object)}`, cause);
      const remedy = because('choice-required', 'discard', { label: 'Give up the present data', flag: '--discard' });
      throw new Fault(kind, message, { ...detail, ...remedy }, { cause: error });
    });
    undo.add(`delete snapshot ${name} of ${applyTitle(object)}`, () => steps.send('DELETE', snapshotUrl(object, name)));
  }
}
