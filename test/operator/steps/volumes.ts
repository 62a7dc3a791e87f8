import {
  add,
  BLANK,
  follow,
  get,
  type Instance,
  MEMBERS,
  POOLS,
  PROJECTS,
  reaches,
  SHARED_POOL,
  take,
  type Volume,
  volumeKey,
  type VolumePlace,
  type World,
} from '../world.js';
import { isBroken } from './instances.js';
import { type Choice, requireThat, type Step, type StepKind } from './step.js';

const put = (world: World, volume: Volume): void => add(world.volumes, volumeKey(volume), structuredClone(volume));
const usersOf = (world: World, key: string): Instance[] =>
  Object.values(world.instances).filter(({ disks }) => Object.values(disks).includes(key));
const isMounted = (world: World, key: string): boolean => usersOf(world, key).some(({ status }) => status !== 'Stopped');

const newPlace = (choice: Choice): VolumePlace => ({
  name: choice.name('v', 2),
  project: choice.of(PROJECTS),
  pool: choice.of(POOLS),
  member: choice.of(MEMBERS),
});

function move(choice: Choice, field: keyof VolumePlace, flag = ''): Step {
  const { key, scope, ...from } = choice.volume();
  const value = newPlace(choice)[field];
  const to = { ...from, [field]: value };
  requireThat(volumeKey(to) !== key, 'a different place');
  return {
    command: `storage volume move ${from.pool}/${from.name} ${to.pool}/${to.name} ${flag && `${flag} ${value}`} ${scope}`,
    effect(world) {
      requireThat(!isMounted(world, key), 'a volume that no running instance uses');
      const moved = { ...take(world.volumes, key), [field]: value };
      put(world, moved);
      follow(world, 'disks', key, volumeKey(moved));
    },
    mayFail: (world) =>
      usersOf(world, key).some((user) => !reaches(user, to)) ||
      (from.pool === SHARED_POOL && get(world.volumes, key).member !== from.member),
  };
}

export const VOLUME_STEPS: Record<string, StepKind> = {
  'create a volume': {
    weight: 4,
    choose(choice) {
      const place = newPlace(choice);
      return {
        command: `storage volume create ${place.pool} ${place.name} --project ${place.project} --target ${place.member}`,
        effect: (world) => put(world, { ...place, marker: BLANK, snapshots: {} }),
      };
    },
  },
  'delete a volume': {
    weight: 5,
    choose(choice) {
      const { pool, name, key, scope } = choice.volume();
      return {
        command: `storage volume delete ${pool} ${name} ${scope}`,
        effect(world) {
          requireThat(usersOf(world, key).length === 0, 'an unused volume');
          take(world.volumes, key);
        },
      };
    },
  },
  'rename a volume': { weight: 5, choose: (choice) => move(choice, 'name') },
  'move a volume to a pool': { weight: 4, choose: (choice) => move(choice, 'pool') },
  'move a volume to a project': { weight: 3, choose: (choice) => move(choice, 'project', '--target-project') },
  'move a volume to a member': { weight: 3, choose: (choice) => move(choice, 'member', '--destination-target') },
  'copy a volume': {
    weight: 3,
    choose(choice) {
      const [{ pool, name, key, scope }, to, refresh] = [choice.volume(), newPlace(choice), choice.flag('--refresh')];
      const flags = `--target-project ${to.project} --destination-target ${to.member} ${refresh}`;
      return {
        command: `storage volume copy ${pool}/${name} ${to.pool}/${to.name} ${flags} ${scope}`,
        effect(world) {
          requireThat(volumeKey(to) !== key, 'a different volume');
          if (refresh) delete world.volumes[volumeKey(to)];
          put(world, { ...get(world.volumes, key), ...to });
        },
        // A refresh must be sent to the member that is named as the volume's location.
        mayFail: (world) => isMounted(world, volumeKey(to)) || (world.volumes[volumeKey(to)] ?? to).member !== to.member,
      };
    },
  },
  'snapshot a volume': {
    weight: 3,
    choose(choice) {
      const [{ pool, name, key, scope }, snapshot] = [choice.volume(), choice.name('s')];
      return {
        command: `storage volume snapshot create ${pool} ${name} ${snapshot} ${scope}`,
        effect: ({ volumes }) => add(get(volumes, key).snapshots, snapshot, get(volumes, key).marker),
      };
    },
  },
  'delete a snapshot of a volume': {
    weight: 1,
    choose(choice) {
      const { pool, name, key, scope, snapshots } = choice.volume();
      const snapshot = choice.keyOf(snapshots);
      return {
        command: `storage volume snapshot delete ${pool} ${name} ${snapshot} ${scope}`,
        effect: ({ volumes }) => take(get(volumes, key).snapshots, snapshot),
      };
    },
  },
  'restore a volume': {
    weight: 3,
    choose(choice) {
      const { pool, name, key, scope, snapshots } = choice.volume();
      const snapshot = choice.keyOf(snapshots);
      return {
        command: `storage volume snapshot restore ${pool} ${name} ${snapshot} ${scope}`,
        effect(world) {
          requireThat(!isMounted(world, key), 'a volume that no running instance uses');
          const volume = get(world.volumes, key);
          volume.marker = get(volume.snapshots, snapshot);
        },
      };
    },
  },
  'export a volume': {
    weight: 1,
    choose(choice) {
      const [{ pool, name, key, scope }, file] = [choice.volume(), `${choice.name('volume', 1e6)}.tar.gz`];
      return {
        command: `storage volume export ${pool} ${name} ${file} ${scope}`,
        effect: (world, exports) => (exports.volumes[file] = structuredClone(get(world.volumes, key))),
      };
    },
  },
  'import a volume': {
    weight: 1,
    choose(choice) {
      const [file, place] = [choice.keyOf(choice.exports.volumes), newPlace(choice)];
      return {
        command: `storage volume import ${place.pool} ${file} ${place.name} --project ${place.project} --target ${place.member}`,
        effect: (world, exports) => put(world, { ...get(exports.volumes, file), ...place }),
      };
    },
  },
  attach: {
    weight: 10,
    choose(choice) {
      const [{ name, key, scope, project }, device] = [choice.instance(), choice.name('disk', 2)];
      const volume = choice.of(Object.values(choice.world.volumes).filter((one) => one.project === project));
      return {
        command: `config device add ${name} ${device} disk pool=${volume.pool} source=${volume.name} path=/${device} ${scope}`,
        effect(world) {
          const instance = get(world.instances, key);
          add(instance.disks, device, volumeKey(get(world.volumes, volumeKey({ ...volume, member: instance.member }))));
        },
        mayFail: ({ instances }) => isBroken(get(instances, key)),
      };
    },
  },
};
