/** Disks and NICs of instances. */
import { isDependent, reaches, usersOf } from '../relations.js';
import {
  add,
  get,
  type Instance,
  instanceKey,
  isEmpty,
  requireThat,
  SHARED_POOL,
  take,
  type Volume,
  volumeKey,
  type World,
} from '../world.js';
import { type Choice, inProject, type Step, type StepKind } from './step.js';

const canBeDependent = ({ snapshots, pool }: Volume): boolean => isEmpty(snapshots) && pool !== SHARED_POOL;

/** The volume gets the instance's snapshots, with its present content. */
function makeDependent(world: World, instance: Instance, disk: string): void {
  const key = get(instance.disks, disk);
  const volume = get(world.volumes, key);
  requireThat(!isDependent(world, key), 'a volume that is not dependent yet');
  // It may still have the snapshots that it got from this instance before.
  const hasOwn = Object.keys(volume.snapshots).some((name) => !(name in instance.snapshots));
  requireThat(
    volume.pool !== SHARED_POOL && !hasOwn && usersOf(world, key).length === 1,
    'a local volume without own snapshots and other users',
  );
  for (const [name, snapshot] of Object.entries(instance.snapshots)) {
    volume.snapshots[name] ??= volume.marker;
    if (snapshot.disks[disk] !== key) delete snapshot.dependents[disk];
  }
  instance.dependents[disk] = true;
}

function attach(choice: Choice, dependent: string): Step {
  const [{ key, ...chosen }, disk] = [choice.instance(), choice.name('disk', 2)];
  const { type, ...place } = choice.volume(
    (one) =>
      reaches(chosen, one) && (one.type === 'filesystem' || chosen.type === 'virtual-machine') && (!dependent || canBeDependent(one)),
  );
  const options = `pool=${place.pool} source=${place.name} ${type === 'block' ? '' : `path=/${disk}`} ${dependent}`;
  const keyFor = ({ project, member }: Instance): string => volumeKey({ ...place, project, member });
  return {
    command: `config device add ${chosen.name} ${disk} disk ${options} ${inProject(chosen)}`,
    effect(world) {
      const instance = get(world.instances, key);
      requireThat(get(world.volumes, keyFor(instance)).type === type, `a ${type} volume`);
      requireThat(type === 'filesystem' || instance.type === 'virtual-machine', 'a VM');
      const isOwn = Object.values(instance.disks).includes(keyFor(instance));
      requireThat(isOwn || !isDependent(world, keyFor(instance)), 'a volume that belongs to no other instance');
      add(instance.disks, disk, keyFor(instance));
      if (dependent) makeDependent(world, instance, disk);
    },
    mayFail(world) {
      const volume = keyFor(get(world.instances, key));
      return {
        'its snapshots may not be those of the instance': dependent !== '' && !isEmpty(get(world.volumes, volume).snapshots),
        'a block volume has one user': type === 'block' && usersOf(world, volume).some((user) => instanceKey(user) !== key),
      };
    },
  };
}

export const DEVICE_STEPS: Record<string, StepKind> = {
  attach: { weight: 12, choose: (choice) => attach(choice, '') },
  'attach as dependent': { weight: 12, choose: (choice) => attach(choice, 'dependent=true') },
  'make independent': {
    weight: 1,
    choose(choice) {
      const { key, ...instance } = choice.instance(({ dependents }) => !isEmpty(dependents));
      const disk = choice.keyOf(instance.dependents);
      return {
        command: `config device unset ${instance.name} ${disk} dependent ${inProject(instance)}`,
        effect(world) {
          get(get(world.instances, key).disks, disk);
          delete get(world.instances, key).dependents[disk];
        },
      };
    },
  },
  'add a NIC': {
    weight: 4,
    choose(choice) {
      const [{ key, ...place }, network] = [choice.instance(), choice.keyOf(choice.world.networks)];
      return {
        command: `config device add ${place.name} eth0 nic network=${network} ${inProject(place)}`,
        effect(world) {
          get(world.networks, network);
          add(get(world.instances, key).nics, 'eth0', network);
        },
      };
    },
  },
  'remove a device': {
    weight: 5,
    choose(choice) {
      const { key, disks, nics, ...place } = choice.instance((one) => !isEmpty({ ...one.disks, ...one.nics }));
      const device = choice.keyOf({ ...disks, ...nics });
      return {
        command: `config device remove ${place.name} ${device} ${inProject(place)}`,
        effect(world) {
          const instance = get(world.instances, key);
          take(instance[device in disks ? 'disks' : 'nics'], device);
          delete instance.dependents[device];
        },
      };
    },
  },
};
