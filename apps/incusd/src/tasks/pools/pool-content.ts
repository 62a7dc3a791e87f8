/** What is in a pool, or names it. */
import { isRootDisk } from '@incus/api/devices/devices.js';
import { holdersOf } from '@incus/db/repositories/admission/disk-volumes.js';
import { findInstance, findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { listProfileDefinitions, type ProfileDefinition } from '@incus/db/repositories/projects/profiles.repository.js';
import { type BucketRecord, listBuckets } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { poolVolumeIds, type StoragePoolRecord } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { listVolumesByIds, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { LIGHT_SLICE, type SlicedRead } from '../../core/sliced-read.js';
import { stackOf } from '../../projects/stacks/workloads.js';

export interface PoolContent {
  /** Those whose root disk is in the pool. */
  readonly instances: readonly InstanceRecord[];
  readonly volumes: readonly StorageVolumeRecord[];
  readonly buckets: readonly BucketRecord[];
  /** Those that give a root disk in the pool. */
  readonly profiles: readonly ProfileDefinition[];
}

/** What has to move during one stop. */
export interface MoveGroup {
  /** The owners of `roots` and the users of `volumes`, in the order in which they start. */
  readonly instances: readonly InstanceRecord[];
  readonly roots: readonly InstanceRecord[];
  readonly volumes: readonly StorageVolumeRecord[];
}

export async function contentOf(read: SlicedRead, pool: StoragePoolRecord): Promise<PoolContent> {
  const ids = read.now((view) => poolVolumeIds(view, pool.id));
  const all = await read.collect(ids, listVolumesByIds, LIGHT_SLICE);
  const roots = all.filter(({ type }) => type === 'container' || type === 'virtual-machine');
  const hasRootHere = ({ devices }: ProfileDefinition): boolean =>
    Object.values(devices).some((device) => isRootDisk(device) && device['pool'] === pool.name);
  return {
    instances: await read.collect(roots, (view, slice) => slice.flatMap(({ project, name }) => findInstance(view, project, name) ?? [])),
    volumes: all.filter(({ type }) => type === 'custom'),
    buckets: read.now((view) => listBuckets(view, { pool: pool.name })),
    profiles: read.now((view) => listProfileDefinitions(view, undefined).filter(hasRootHere)),
  };
}

export const usersOf = (view: View, volume: StorageVolumeRecord): InstanceRecord[] =>
  holdersOf(view, volume).flatMap(({ id = 0 }) => findInstanceById(view, id) ?? []);

/** The users of a volume stop together, and so do the services of a stack that have data in the pool. */
export async function groupsOf(
  read: SlicedRead,
  roots: readonly InstanceRecord[],
  volumes: readonly StorageVolumeRecord[],
): Promise<MoveGroup[]> {
  const uses = await read.map(volumes, (view, volume) => ({ volume, users: usersOf(view, volume) }));
  const concerned = new Map([...roots, ...uses.flatMap(({ users }) => users)].map((instance) => [instance.id, instance]));
  const stacks = new Map(await read.map([...concerned.values()], (view, one) => [one.id, stackOf(view, one)] as const));
  const usesById = new Map<number, typeof uses>();
  for (const use of uses) for (const { id } of use.users) usesById.set(id, [...(usesById.get(id) ?? []), use]);
  const rootIds = new Set(roots.map(({ id }) => id));
  const groups: MoveGroup[] = [];
  for (const first of concerned.values()) {
    const instances: InstanceRecord[] = [];
    const add = ({ id }: InstanceRecord): void => {
      if (concerned.has(id)) instances.push(...(stacks.get(id) ?? []).filter((service) => concerned.delete(service.id)));
    };
    add(first);
    const tied = new Set<StorageVolumeRecord>();
    // The loop also visits those that it adds.
    for (const { id } of instances)
      for (const { volume, users } of usesById.get(id) ?? []) {
        if (!tied.has(volume)) for (const user of users) add(user);
        tied.add(volume);
      }
    groups.push({ instances, roots: instances.filter(({ id }) => rootIds.has(id)), volumes: [...tied] });
  }
  const unused = uses.filter(({ users }) => users.length === 0);
  return [...groups, ...unused.map(({ volume }) => ({ instances: [], roots: [], volumes: [volume] }))];
}
