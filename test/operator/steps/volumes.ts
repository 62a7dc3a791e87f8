/** Custom volumes. */
import { countsAsMounted, follow, isDependent, isMounted, moveVolume, putVolume, reaches, usersOf } from '../relations.js';
import { BLANK, get, isEmpty, NOTHING, type Place, requireThat, SHARED_POOL, take, type Volume, volumeKey, type World } from '../world.js';
import { type Choice, onMember, type Reasons, type Step, type StepKind } from './step.js';
import { query } from '../query.js';

/** The member that reads a volume of the shared pool cannot freeze the instances of others. */
export const reasonsAgainstRead = (world: World, volume: Place): Reasons => ({
  'an instance of a different member may write to it': volume.pool === SHARED_POOL && countsAsMounted(world, volumeKey(volume)),
});

export const newVolume = (place: Place, type: Volume['type']): Volume => ({ ...place, type, marker: BLANK, snapshots: {}, hints: {} });

function unmounted(world: World, key: string): Volume {
  requireThat(!isMounted(world, key), 'a volume that no running instance uses');
  return get(world.volumes, key);
}

export const deleteVolume = (place: Place): Step => ({
  command: `storage volume delete ${place.pool} ${place.name} ${onMember(place)}`,
  effect(world) {
    requireThat(usersOf(world, volumeKey(place)).length === 0, 'an unused volume');
    take(world.volumes, volumeKey(place));
    follow(world, 'disks', volumeKey(place), NOTHING);
  },
});

function move(choice: Choice, field: keyof Place, flag = ''): Step {
  const { key, ...from } = choice.volume();
  const value = choice.volumePlace()[field];
  const to = { ...from, [field]: value };
  requireThat(volumeKey(to) !== key, 'a different place');
  return {
    command: `storage volume move ${from.pool}/${from.name} ${to.pool}/${to.name} ${flag && `${flag} ${value}`} ${onMember(from)}`,
    effect(world) {
      unmounted(world, key);
      moveVolume(world, key, { member: from.member, [field]: value });
    },
    mayFail: (world) => ({
      'a dependent volume cannot be in a shared pool': isDependent(world, key) && to.pool === SHARED_POOL,
      'an instance that an evacuation has stopped keeps its volumes': countsAsMounted(world, key),
      'an instance would no longer reach it': usersOf(world, key).some((user) => !reaches(user, to)),
      'it has moved to a different member meanwhile': get(world.volumes, key).member !== from.member,
    }),
  };
}

const VOLUMES = '/1.0/storage-pools/{poolName}/volumes/{type}';

export const VOLUME_STEPS: Record<string, StepKind> = {
  'create a volume': {
    weight: 7,
    route: `POST ${VOLUMES}`,
    choose(choice) {
      const [place, block] = [choice.volumePlace(), choice.flag('--type block size=1MiB')];
      return {
        command: `storage volume create ${place.pool} ${place.name} ${block} ${onMember(place)}`,
        effect: (world) => putVolume(world, newVolume(place, block ? 'block' : 'filesystem')),
      };
    },
  },
  'create a volume with its type in the body': {
    weight: 1,
    route: 'POST /1.0/storage-pools/{poolName}/volumes',
    choose(choice) {
      const place = choice.volumePlace();
      const url = `/1.0/storage-pools/${place.pool}/volumes?project=${place.project}&target=${place.member}`;
      return {
        command: query('POST', url, { name: place.name, type: 'custom' }),
        effect: (world) => putVolume(world, newVolume(place, 'filesystem')),
      };
    },
  },
  'delete a volume': { weight: 7, route: `DELETE ${VOLUMES}/{volumeName}`, choose: (choice) => deleteVolume(choice.volume()) },
  'rename a volume': { weight: 4, route: `POST ${VOLUMES}/{volumeName}`, choose: (choice) => move(choice, 'name') },
  'move a volume to a pool': { weight: 4, choose: (choice) => move(choice, 'pool') },
  'move a volume to a project': { weight: 3, choose: (choice) => move(choice, 'project', '--target-project') },
  'move a volume to a member': { weight: 3, choose: (choice) => move(choice, 'member', '--destination-target') },
  'copy a volume': {
    weight: 3,
    choose(choice) {
      const [{ key, ...from }, refresh] = [choice.volume(), choice.flag('--refresh')];
      const { pool, name, project, member } = refresh ? choice.of(Object.values(choice.world.volumes)) : choice.volumePlace();
      const to = { pool, name, project, member };
      const flags = `--target-project ${project} --destination-target ${member} ${refresh}`;
      return {
        command: `storage volume copy ${from.pool}/${from.name} ${pool}/${name} ${flags} ${onMember(from)}`,
        effect(world) {
          const source = get(world.volumes, key);
          requireThat(volumeKey(to) !== key, 'a different volume');
          if (refresh && volumeKey(to) in world.volumes) {
            requireThat(!isDependent(world, volumeKey(to)), 'a target that is not dependent');
            requireThat(take(world.volumes, volumeKey(to)).type === source.type, 'a volume of the same type');
          }
          putVolume(world, { ...source, ...to });
        },
        mayFail: (world) => ({
          ...reasonsAgainstRead(world, from),
          'an instance uses the target': countsAsMounted(world, volumeKey(to)),
          'the target has moved to a different member meanwhile': (world.volumes[volumeKey(to)] ?? to).member !== member,
        }),
      };
    },
  },
  'rebuild a volume': {
    weight: 1,
    route: `POST ${VOLUMES}/{volumeName}/rebuild`,
    choose(choice) {
      const { key, pool, name, project, member } = choice.volume(({ snapshots }) => isEmpty(snapshots));
      return {
        command: `query --wait -X POST /1.0/storage-pools/${pool}/volumes/custom/${name}/rebuild?project=${project}&target=${member} -d {}`,
        effect: (world) => (unmounted(world, key).marker = BLANK),
        mayFail: (world) => ({
          'an instance that an evacuation has stopped keeps its volumes': countsAsMounted(world, key),
          'it has snapshots': !isEmpty(get(world.volumes, key).snapshots),
        }),
      };
    },
  },
};
