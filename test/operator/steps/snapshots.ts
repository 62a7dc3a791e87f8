/** Snapshots of instances and of custom volumes. */
import { countsAsMounted, dependentsOf, isBroken, isDependent, isMounted } from '../relations.js';
import {
  add,
  get,
  type Instance,
  instanceKey,
  isEmpty,
  NOTHING,
  type Place,
  requireThat,
  type Snapshot,
  take,
  type Volume,
  volumeKey,
  type World,
} from '../world.js';
import { inProject, onMember, type Step, type StepKind } from './step.js';
import { blockVolumeReason } from './exports.js';

const hasSnapshots = ({ snapshots }: Instance | Volume): boolean => !isEmpty(snapshots);

/** The snapshots of an instance, and those of its dependent volumes. */
function snapshotLists(world: World, key: string): Record<string, unknown>[] {
  const instance = get(world.instances, key);
  return [instance, ...Object.values(dependentsOf(world, instance))].map(({ snapshots }) => snapshots);
}

function independent(world: World, key: string): Volume {
  requireThat(!isDependent(world, key), 'a volume that is not dependent');
  return get(world.volumes, key);
}

function rename(snapshots: Record<string, unknown>, from: string, to: string): void {
  add(snapshots, to, get(snapshots, from));
  take(snapshots, from);
}

export function restoreInstance(place: Place, name: string): Step {
  const instanceIn = (world: World): Instance => get(world.instances, instanceKey(place));
  const snapshotIn = (world: World): Snapshot => {
    const { snapshots, hints } = instanceIn(world);
    const snapshot = structuredClone(get(snapshots, name));
    for (const disk of hints.unfitDisks?.[name] ?? []) snapshot.disks[disk] = NOTHING;
    return snapshot;
  };
  return {
    command: `snapshot restore ${place.name} ${name} ${inProject(place)}`,
    effect(world) {
      const instance = instanceIn(world);
      const snapshot = snapshotIn(world);
      const present = dependentsOf(world, instance);
      for (const disk of Object.keys(snapshot.dependents)) {
        const volume = present[disk];
        if (volume === undefined) delete snapshot.dependents[disk];
        else volume.marker = get(volume.snapshots, name);
      }
      Object.assign(instance, snapshot);
      if (isBroken(snapshot)) instance.status = 'Stopped';
    },
    mayFail: (world) => ({
      ...blockVolumeReason(world, get(instanceIn(world).snapshots, name), instanceKey(instanceIn(world))),
      'it could not start again': instanceIn(world).status === 'Running' && isBroken(snapshotIn(world)),
    }),
  };
}

export const restoreVolume = (place: Place, snapshot: string): Step => ({
  command: `storage volume snapshot restore ${place.pool} ${place.name} ${snapshot} ${onMember(place)}`,
  effect(world) {
    requireThat(!isMounted(world, volumeKey(place)), 'a volume that no running instance uses');
    const volume = get(world.volumes, volumeKey(place));
    volume.marker = get(volume.snapshots, snapshot);
  },
  mayFail: (world) => ({
    'a dependent volume is restored with its instance': isDependent(world, volumeKey(place)),
    'an instance that an evacuation has stopped keeps its volumes': countsAsMounted(world, volumeKey(place)),
  }),
});

const OF_INSTANCE = '/1.0/instances/{name}/snapshots';
const VOLUME = '/1.0/storage-pools/{poolName}/volumes/{type}/{volumeName}';

export const SNAPSHOT_STEPS: Record<string, StepKind> = {
  snapshot: {
    weight: 9,
    route: `POST ${OF_INSTANCE}`,
    choose(choice) {
      const [{ key, ...place }, snapshot] = [choice.instance(), choice.name('s')];
      return {
        command: `snapshot create ${place.name} ${snapshot} ${inProject(place)}`,
        effect(world) {
          const instance = get(world.instances, key);
          const { marker, note, disks, nics, dependents } = instance;
          add(instance.snapshots, snapshot, structuredClone({ marker, note, disks, nics, dependents }));
          for (const volume of Object.values(dependentsOf(world, instance))) add(volume.snapshots, snapshot, volume.marker);
        },
      };
    },
  },
  'rename a snapshot': {
    weight: 2,
    route: `POST ${OF_INSTANCE}/{snapshotName}`,
    choose(choice) {
      const { key, ...instance } = choice.instance(hasSnapshots);
      const [from, to] = [choice.keyOf(instance.snapshots), choice.name('s')];
      return {
        command: `snapshot rename ${instance.name} ${from} ${to} ${inProject(instance)}`,
        effect: (world) => snapshotLists(world, key).forEach((snapshots) => rename(snapshots, from, to)),
      };
    },
  },
  'delete a snapshot': {
    weight: 3,
    route: `DELETE ${OF_INSTANCE}/{snapshotName}`,
    choose(choice) {
      const { key, ...instance } = choice.instance(hasSnapshots);
      const snapshot = choice.keyOf(instance.snapshots);
      return {
        command: `snapshot delete ${instance.name} ${snapshot} ${inProject(instance)}`,
        effect: (world) => snapshotLists(world, key).forEach((snapshots) => take(snapshots, snapshot)),
      };
    },
  },
  restore: {
    weight: 6,
    route: 'PUT /1.0/instances/{name}',
    choose(choice) {
      const instance = choice.instance(hasSnapshots);
      return restoreInstance(instance, choice.keyOf(instance.snapshots));
    },
  },
  'snapshot a volume': {
    weight: 3,
    route: `POST ${VOLUME}/snapshots`,
    choose(choice) {
      const [{ key, ...place }, snapshot] = [choice.volume(), choice.name('s')];
      return {
        command: `storage volume snapshot create ${place.pool} ${place.name} ${snapshot} ${onMember(place)}`,
        effect: (world) => add(independent(world, key).snapshots, snapshot, get(world.volumes, key).marker),
      };
    },
  },
  'rename a snapshot of a volume': {
    weight: 1,
    route: `POST ${VOLUME}/snapshots/{snapshotName}`,
    choose(choice) {
      const { key, ...volume } = choice.volume(hasSnapshots);
      const [from, to] = [choice.keyOf(volume.snapshots), choice.name('s')];
      return {
        command: `storage volume snapshot rename ${volume.pool} ${volume.name} ${from} ${to} ${onMember(volume)}`,
        effect: (world) => rename(independent(world, key).snapshots, from, to),
      };
    },
  },
  'delete a snapshot of a volume': {
    weight: 1,
    route: `DELETE ${VOLUME}/snapshots/{snapshotName}`,
    choose(choice) {
      const { key, ...volume } = choice.volume(hasSnapshots);
      const snapshot = choice.keyOf(volume.snapshots);
      return {
        command: `storage volume snapshot delete ${volume.pool} ${volume.name} ${snapshot} ${onMember(volume)}`,
        effect: (world) => take(independent(world, key).snapshots, snapshot),
      };
    },
  },
  'restore a volume': {
    weight: 3,
    route: `PUT ${VOLUME}`,
    choose(choice) {
      const volume = choice.volume(hasSnapshots);
      return restoreVolume(volume, choice.keyOf(volume.snapshots));
    },
  },
};
