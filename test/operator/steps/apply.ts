/** `incus apply` of one container with one volume. Each project has one set. */
import { dependentsOf, isInService, putInstance, putVolume, usersOf } from '../relations.js';
import { type Instance, instanceKey, isEmpty, type Place, requireThat, take, type Volume, volumeKey, type World } from '../world.js';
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

export const APPLY_STEPS: Record<string, StepKind> = {
  apply: {
    weight: 3,
    route: 'POST /1.0/x-apply',
    choose(choice) {
      const wanted = choice.instancePlace();
      const { project, name, pool, member, type } = choice.world.instances[instanceKey(wanted)] ?? newInstance(wanted, 'container');
      const [place, volume] = [
        { project, name, pool, member },
        { ...choice.volumePlace(), project, member },
      ];
      const [note, status, prune] = [choice.name('n', 1000), choice.of(['Running', 'Stopped']), choice.flag('--prune --yes')];
      return {
        command: `apply -f - --set site --exact ${prune} ${inProject(place)}`,
        input: documents({ ...place, type }, volume, note, status.toLowerCase()),
        isAlone: true,
        isRepeated: true,
        effect(world) {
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
          Object.assign(instance, { note, status, disks: { disk1: volumeKey(volume) }, nics: {}, dependents: {} });
          for (const key of pruned.volumes.map(volumeKey).filter((one) => one in world.volumes)) {
            requireThat(usersOf(world, key).length === 0, 'an unused volume');
            take(world.volumes, key);
          }
        },
        mayFail(world) {
          const present = world.instances[instanceKey(place)] ?? newInstance(place, 'container');
          const namesakes = Object.values(world.volumes).filter((one) => volumeKey({ ...one, member }) === volumeKey(volume));
          const isVolumeFree = namesakes.every(
            (one) =>
              one.type === 'filesystem' &&
              one.member === member &&
              usersOf(world, volumeKey(one)).every((user) => isEmpty(user.dependents)),
          );
          return (
            present.type !== 'container' ||
            present.member !== member ||
            present.pool !== pool ||
            !isVolumeFree ||
            !isInService(world, member)
          );
        },
      };
    },
  },
};
