/** Exports and imports of instances and custom volumes. */
import { dependentsOf, isInService, profileNamesOf, putInstance, putVolume } from '../relations.js';
import { ANY, get, type Instance, instanceKey, isEmpty, type Place, type SavedInstance, SHARED_POOL, type World } from '../world.js';
import { copyDependents, copyOf, namingFlags } from './copies.js';
import { type Choice, inProject, onMember, type Reasons, type Step, type StepKind } from './step.js';
import { reasonsAgainstRead } from './volumes.js';

export const newFile = (choice: Choice): string => `exports/${choice.name('', 1e6)}.tar.gz`;

/** A profile may hold limits, without which the instance must not run. */
export const lacksProfile = (world: World, instance: Instance): boolean =>
  profileNamesOf(instance).some((profile) => profile !== 'default' && !(profile in world.profiles));

/** The instance that an export or backup becomes. Its routes depend on whether its original exists. */
export const restored = (saved: Instance, place: Place): Instance =>
  copyOf(saved, { ...place, routes: ANY, profiles: profileNamesOf(saved) });

/** The model does not follow the renames of the volumes that an export or backup only names. */
export const blockVolumeReason = (world: World, { disks, dependents }: Pick<Instance, 'disks' | 'dependents'>, key: string): Reasons => ({
  'a different instance has its block volume':
    Object.keys(disks).some((disk) => !(disk in dependents)) &&
    Object.values(world.instances).some(
      (other) => instanceKey(other) !== key && Object.values(other.disks).some((one) => world.volumes[one]?.type === 'block'),
    ),
});

export const reasonsAgainstRestore = (world: World, { instance, volumes }: SavedInstance, place: Place): Reasons => ({
  ...blockVolumeReason(world, instance, instanceKey(place)),
  'a profile of the instance is gone': lacksProfile(world, instance),
  'an evacuated member takes no instance': !isInService(world, place.member),
  'an instance on a shared pool has no dependent volumes': place.pool === SHARED_POOL && !isEmpty(volumes),
});

export const importInstance = (file: string, saved: SavedInstance, place: Place): Step => ({
  command: `import ${file} ${place.name} --storage ${place.pool} ${namingFlags(saved.instance, place.name)} ${inProject(place)}`,
  via: place.member,
  effect(world, archive, seen) {
    const { instance, volumes } = get(archive.instanceExports, file);
    const { member } = seen.instances[instanceKey(place)] ?? place;
    const copy = restored(instance, { ...place, member });
    putInstance(world, copy);
    copyDependents(world, copy, volumes, saved.instance);
  },
  mayFail: (world) => reasonsAgainstRestore(world, saved, place),
});

export const importVolume = (file: string, place: Place): Step => ({
  command: `storage volume import ${place.pool} ${file} ${place.name} ${onMember(place)}`,
  effect: (world, archive) => putVolume(world, { ...get(archive.volumeExports, file), ...place }),
});

export const EXPORT_STEPS: Record<string, StepKind> = {
  export: {
    weight: 3,
    route: 'POST /1.0/instances/{name}/backups',
    choose(choice) {
      const [{ key, ...place }, file] = [choice.instance(), newFile(choice)];
      return {
        command: `export ${place.name} ${file} --force ${inProject(place)}`,
        effect(world, archive) {
          const instance = get(world.instances, key);
          archive.instanceExports[file] = { instance: copyOf(instance, {}), volumes: structuredClone(dependentsOf(world, instance)) };
        },
      };
    },
  },
  import: {
    weight: 3,
    choose(choice) {
      const [file, saved] = choice.of(Object.entries(choice.archive.instanceExports));
      return importInstance(file, saved, choice.instancePlace());
    },
  },
  'export a volume': {
    weight: 1,
    route: 'POST /1.0/storage-pools/{poolName}/volumes/{type}/{volumeName}/backups',
    choose(choice) {
      const [{ key, ...place }, file] = [choice.volume(), newFile(choice)];
      return {
        command: `storage volume export ${place.pool} ${place.name} ${file} --force ${onMember(place)}`,
        effect: (world, archive) => (archive.volumeExports[file] = structuredClone(get(world.volumes, key))),
        mayFail: (world) => reasonsAgainstRead(world, place),
      };
    },
  },
  'import a volume': { weight: 1, choose: (choice) => importVolume(choice.keyOf(choice.archive.volumeExports), choice.volumePlace()) },
};
