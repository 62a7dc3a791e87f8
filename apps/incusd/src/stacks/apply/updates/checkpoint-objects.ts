/** What a stack has of a checkpoint now. */
import { messageOf } from '@incus/base/fault.js';
import { EXIT_STATUS_KEY, isBetweenRestarts } from '@incus/api/instances/restart-policy.js';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import { APPLY_KEYS, applyTitle } from '@incus/api/server/apply.js';
import type { Checkpoint, Kept } from '@incus/db/repositories/stacks/stacks.repository.js';
import { findVolumeById, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../../core/clock.js';
import { markPrefix } from '../../../projects/stacks/object-names.js';
import { objectsOfStacks, type StackObject } from '../../../projects/stacks/stack-objects.js';
import type { HeldStack } from '../../../projects/stacks/held-stack.js';
import type { Run } from '../../../projects/stacks/stack-operations.js';
import { deleteSnapshot, forAll, stateOf } from './checkpoint-requests.js';
import { type Service, servicesOf } from '../../../projects/stacks/stack-services.js';

export type Observed = Service & { readonly state: InstanceState };

/** After a longer outage the services may have run for a long time, and only a person can decide to take their data back. */
const RECOVERY_MS = 15 * 60_000;

export const isRecent = (timestamp = ''): boolean => Math.abs(clock.nowMs() - Date.parse(timestamp)) < RECOVERY_MS;

/** Such as `before-update-20260130-142501-7f3a`. */
export const snapshotName = (start: string, { operation }: Run): string =>
  `${start}-${clock.timestamp().slice(0, 19).replace(/[-:]/g, '').replace('T', '-')}-${operation.id.slice(0, 4)}`;

export const servicesIn = (store: Store, { record: { project, name, written } }: HeldStack): Service[] =>
  store.readNow((view) => servicesOf(view, project, name, written));

export const observe = (run: Run, services: readonly Service[]): Promise<Observed[]> =>
  Promise.all(services.map(async (one) => ({ ...one, state: await stateOf(run, one.object) })));

export const isRunning = ({ state }: Observed): boolean => ['Running', 'Ready'].includes(state.status);

/** A run-once service is not meant to stay up. */
export const isUp = ({ object, instance, state }: Observed): boolean =>
  object.state !== 'once' && (state.status !== 'Stopped' || isBetweenRestarts(instance.config));

export const hasCompleted = (service: Observed): boolean => !isUp(service) && service.instance.config[EXIT_STATUS_KEY] === '0';

export const objectsIn = (store: Store, { record: { project, name } }: HeldStack): StackObject[] =>
  store.readNow((view) => objectsOfStacks(view, markPrefix(project, name), ['volume', 'instance']));

/** Those that the stack still has, each on its present member. */
export function present(store: Store, held: HeldStack, kept: readonly Kept[]): StackObject[] {
  const own = objectsIn(store, held).filter(({ kind, id }) => kept.some((one) => one.kind === kind && one.id === id));
  const others = kept.filter(({ kind, id }) => kind === 'volume' && !own.some((one) => one.kind === kind && one.id === id));
  const volumes = store.readNow((view) => others.flatMap(({ id }) => findVolumeById(view, id) ?? []));
  return [...own, ...externalAmong(volumes, held.record.project)];
}

/** The volumes that belong to no stack, as objects of one in this project. */
export const externalAmong = (volumes: readonly StorageVolumeRecord[], project: string): StackObject[] =>
  volumes
    .filter(({ config }) => config[APPLY_KEYS.set] === undefined)
    .map((volume) => {
      const stored = { kind: 'volume', name: volume.name, project: volume.project, pool: volume.pool, location: volume.location } as const;
      return { ...stored, stored, project, id: volume.id, mark: '', set: '' };
    });

export async function deleteSnapshots(store: Store, run: Run, held: HeldStack, { snapshot, volumes, changed }: Checkpoint): Promise<void> {
  await forAll(present(store, held, [...volumes, ...changed]), (one) =>
    deleteSnapshot(run, one, snapshot).catch((error: unknown) =>
      run.note(`Snapshot ${snapshot} of ${applyTitle(one)} is no longer needed, but was not deleted: ${messageOf(error)}`),
    ),
  );
}
