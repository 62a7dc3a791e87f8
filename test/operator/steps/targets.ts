/** The objects that the steps of tables work on. */
import { get, type Instance, isEmpty, type Volume, volumeKey, type World } from '../world.js';
import type { Choice } from './step.js';

export interface Target<T = unknown> {
  /** @param below The rest of the path. */
  url(below?: string): string;
  /** @throws Impossible */
  find(world: World): T;
}

export const INSTANCE = '/1.0/instances/{name}';
export const VOLUME = '/1.0/storage-pools/{poolName}/volumes/{type}/{volumeName}';
export const BUCKET = '/1.0/storage-pools/{poolName}/buckets/{bucketName}';

export function anInstance(choice: Choice, suits?: (instance: Instance) => boolean): Target<Instance> {
  const { key, name, project } = choice.instance(suits);
  return { url: (below = '') => `/1.0/instances/${name}${below}?project=${project}`, find: (world) => get(world.instances, key) };
}

export function aVolume(choice: Choice, suits?: (volume: Volume) => boolean): Target<Volume> {
  const { key, pool, name, project, member } = choice.volume(suits);
  return {
    url: (below = '') => `/1.0/storage-pools/${pool}/volumes/custom/${name}${below}?project=${project}&target=${member}`,
    find: (world) => get(world.volumes, key),
  };
}

export function aBucket(choice: Choice): Target {
  const bucket = choice.of(Object.values(choice.world.buckets));
  const { pool, name, project, member } = bucket;
  return {
    url: (below = '') => `/1.0/storage-pools/${pool}/buckets/${name}${below}?project=${project}&target=${member}`,
    find: (world) => get(world.buckets, volumeKey(bucket)),
  };
}

export function aSnapshot(choice: Choice, chooseParent: typeof anInstance | typeof aVolume): Target {
  const parent = chooseParent(choice, ({ snapshots }: Instance | Volume) => !isEmpty(snapshots));
  const name = choice.keyOf(parent.find(choice.world).snapshots);
  return { url: () => parent.url(`/snapshots/${name}`), find: (world) => get<unknown>(parent.find(world).snapshots, name) };
}

export function oneOf(choice: Choice, list: 'profiles' | 'networks'): Target {
  const name = choice.keyOf(choice.world[list]);
  return { url: () => `/1.0/${list}/${name}`, find: (world) => get(world[list], name) };
}
