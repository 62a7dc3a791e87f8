/** `incus apply` of one container with one volume. Each project has one set. */
import { dependentsOf, isBroken, isDependent, isInService, putInstance, putVolume, usersOf } from '../relations.js';
import { type Instance, instanceKey, type Place, requireThat, take, type Volume, volumeKey, type World } from '../world.js';
import { newInstance, removeInstance } from './instances.js';
import { inProject, type StepKind } from './step.js';
import { newVolume } from './volumes.js';

function documents(instance: Place & Pick<Instance, 'type'>, volume: Place, note: string, state: string): string {
  const root = { type: 'disk', path: '/', pool: instance.pool, ...(instance.type === 'virtual-machine' ? { size: '1MiB' } : {}) };
  const disk1 = { type: 'disk', path: '/disk1', pool: volume.pool, source: volume.name };
  const objects = [
    { kind: 'volume', name: volume.name, pool: volume.pool, location: volume.member },
    {
      kind: 'instance',
      name: instance.name,
      image: 'tiny',
      location: instance.member,
      state,
      config: { 'user.note': note },
      devices: { root, disk1 },
    },
  ];
  return objects.map((one) => `--- ${JSON.stringify(one)}`).join('\n');
}

/** What the set has created and no longer describes. A volume with the described name stays on any member. */
function prunable(world: World, instance: Place, volume: Place): { instances: Instance[]; volumes: Volume[] } {
  const isOfSet = ({ project, hints }: Instance | Volume): boolean => project === instance.project && hints.isApplied === true;
  return {
    instances: Object.values(world.instances).filter((one) => isOfSet(one) && one.name !== instance.name),
    volumes: Object.values(world.volumes).filter(
      (one) => isOfSet(one) && volumeKey({ ...one, member: volume.member }) !== volumeKey(volume),
    ),
  };
}

/** The volumes of the set that may have the data of a described one that does not exist. */
function twinsOf(world: World, { project, pool, name }: Place): Volume[] {
  const ofProject = Object.values(world.volumes).filter((one) => one.project === project);
  if (ofProject.some((one) => one.pool === pool && one.name === name)) return [];
  return ofProject.filter(({ hints }) => hints.appliedAs?.pool === pool && hints.appliedAs.name === name);
}

const isUsedBySet = (world: World, volume: Volume): boolean =>
  usersOf(world, volumeKey(volume)).some(({ hints }) => hints.isApplied === true);

export const APPLY_STEPS: Record<string, StepKind> = {
  apply: {
    weight: 5,
    route: 'POST /1.0/x-apply',
    choose(choice) {
      const wanted = choice.instancePlace();
      const chosen = choice.world.instances[instanceKey(wanted)] ?? newInstance(wanted, 'container');
      const { project, name, pool, member, type } = chosen;
      const place = { project, name, pool, member };
      const former = Object.values(choice.world.volumes).flatMap((one) => (one.project === project && one.hints.appliedAs) || []);
      const volume = { ...choice.of([choice.volumePlace(), ...former]), project, member };
      const note = choice.name('n', 1000);
      const status = choice.of(['Running', 'Stopped']);
      const prune = choice.flag('--prune --yes');
      // A merge would keep a device that leads nowhere, and give `dependent` to the described volume.
      const isExact = isBroken(chosen) || 'disk1' in chosen.dependents || choice.of([true, false]);
      return {
        command: `apply -f - --stack site ${isExact ? '--exact' : ''} ${prune} ${inProject(place)}`,
        input: documents({ ...place, type }, volume, note, status.toLowerCase()),
        isAlone: true,
        isRepeated: true,
        effect(world) {
          requireThat(!twinsOf(world, volume).some((one) => isUsedBySet(world, one)), 'the present place of its moved volume');
          const pruned = prune ? prunable(world, place, volume) : { instances: [], volumes: [] };
          for (const one of pruned.instances) {
            requireThat(
              Object.values(dependentsOf(world, one)).every((own) => pruned.volumes.includes(own)),
              'its dependent volumes in the set',
            );
            removeInstance(world, instanceKey(one));
          }
          if (!(volumeKey(volume) in world.volumes)) putVolume(world, newVolume(volume, 'filesystem'));
          const instance = world.instances[instanceKey(place)] ?? newInstance(place, 'container');
          if (!(instanceKey(place) in world.instances)) putInstance(world, instance);
          if (isExact) Object.assign(instance, { disks: {}, nics: {}, dependents: {}, routes: '' });
          Object.assign(instance, { note, status, disks: { ...instance.disks, disk1: volumeKey(volume) } });
          for (const key of pruned.volumes.map(volumeKey).filter((one) => one in world.volumes)) {
            requireThat(usersOf(world, key).length === 0, 'an unused volume');
            take(world.volumes, key);
          }
        },
        mayFail(world) {
          const present = world.instances[instanceKey(place)] ?? newInstance(place, 'container');
          const namesakes = Object.values(world.volumes).filter((one) => volumeKey({ ...one, member }) === volumeKey(volume));
          return {
            'the instance has a different type or place':
              present.type !== 'container' || present.member !== member || present.pool !== pool,
            'it is a block volume': world.volumes[volumeKey(volume)]?.type === 'block',
            'the volume is on a different member': namesakes.length > 0 && !(volumeKey(volume) in world.volumes),
            'a different volume of the set may have its data': twinsOf(world, volume).length > 0,
            'the volume is dependent': isDependent(world, volumeKey(volume)),
            'an evacuated member takes and starts no instance':
              !isInService(world, member) && (status === 'Running' || !(instanceKey(place) in world.instances)),
          };
        },
      };
    },
  },
};
