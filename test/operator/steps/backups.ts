/** Backups in a repository. They hold all volumes of an instance, but no snapshots. */
import { attachedTo, putInstance, putVolume } from '../relations.js';
import {
  add,
  type Archive,
  get,
  instanceKey,
  type Place,
  REPOSITORY,
  requireThat,
  type SavedInstance,
  type State,
  volumeKey,
  take,
  type Volume,
  type World,
} from '../world.js';
import { copyOf } from './copies.js';
import { reasonsAgainstRestore, restored } from './exports.js';
import { type Choice, inProject, onMember, type Step, type StepKind } from './step.js';

export const nameOfVolume = ({ project, pool, name }: Place): string => `${project}/${pool}/${name}`;
const restoringTo = ({ pool, member, project }: Place): string => `--storage ${pool} --target ${member} --target-project ${project}`;
export const requireRepository = ({ repositories }: World): true => get(repositories, REPOSITORY);

function backUpVolume({ world, archive }: State, volume: Volume): void {
  const former = archive.volumeBackups[nameOfVolume(volume)];
  const hasNamesake = Object.values(world.volumes).filter((one) => nameOfVolume(one) === nameOfVolume(volume)).length > 1;
  const isAmbiguous = hasNamesake || (former !== undefined && (former.hints.isAmbiguous === true || former.member !== volume.member));
  archive.volumeBackups[nameOfVolume(volume)] = { ...volume, snapshots: {}, hints: { isAmbiguous } };
}

function markOrphans({ world, archive }: State): void {
  const isGone = (volume: Volume): boolean => !(volumeKey(volume) in world.volumes);
  for (const [key, { instance, volumes }] of Object.entries(archive.instanceBackups))
    if (!(key in world.instances) || Object.values(volumes).some(isGone)) instance.hints.isOrphan = true;
  for (const volume of Object.values(archive.volumeBackups)) if (isGone(volume)) volume.hints.isOrphan = true;
}

/**
 * A name leads to the backups of the object that has it now, also to those under its former names. The model knows backups only by name,
 * so it gives up those of a name that a renamed, moved or restored object has taken.
 */
export function followNames(before: World, { world, archive }: State, { command }: Step): void {
  markOrphans({ world, archive });
  const isRestore = command.startsWith('backup restore');
  const changed = <T>(a: Record<string, T>, b: Record<string, T>): [string, T][] => Object.entries(a).filter(([key]) => !(key in b));
  if (isRestore || changed(before.instances, world.instances).length > 0)
    for (const [key] of changed(world.instances, before.instances)) delete archive.instanceBackups[key];
  const gone = changed(before.volumes, world.volumes).map(([, volume]) => nameOfVolume(volume));
  if (!isRestore && !gone.some((name) => name in archive.volumeBackups)) return;
  for (const [, volume] of changed(world.volumes, before.volumes))
    archive.volumeBackups[nameOfVolume(volume)] = { ...volume, hints: { isAmbiguous: true } };
}

/** The client asks for an ID if different members have backed up volumes of one name. */
export const restorableVolumes = ({ volumeBackups }: Archive): Volume[] =>
  Object.values(volumeBackups).filter(({ hints }) => hints.isAmbiguous !== true);

export const withRepository =
  (choose: StepKind['choose']) =>
  (choice: Choice): Step => {
    requireRepository(choice.world);
    return choose(choice);
  };

export const addRepository = (): Step => ({
  command: `backup repository create ${REPOSITORY} $PWD/${REPOSITORY} prune.schedule=@never --password-file -`,
  input: REPOSITORY,
  effect: (world) => add(world.repositories, REPOSITORY, true),
});

export const deleteRepository = (): Step => ({
  command: `backup repository delete ${REPOSITORY}`,
  effect: (world) => take(world.repositories, REPOSITORY),
  // It ends the jobs of the repository.
  isAlone: true,
});

/** By disk, the names under which a restore creates the volumes. Two disks of one volume get the same. */
function newNames(volumes: Record<string, Volume>, instance: string): Record<string, string> {
  const firstDiskOf = (volume: Volume): string =>
    Object.entries(volumes).find(([, one]) => volumeKey(one) === volumeKey(volume))?.[0] ?? '';
  return Object.fromEntries(Object.entries(volumes).map(([disk, volume]) => [disk, `${instance}-${firstDiskOf(volume)}`]));
}

/** Each volume of the instance comes back with its marker, although no key has asked for that. */
export function restoreInstanceBackup({ instance: saved, volumes }: SavedInstance, place: Place): Step {
  const names = newNames(volumes, place.name);
  const flags = Object.entries(names).map(([disk, name]) => `--device ${disk},source=${name}`);
  return {
    command: `backup restore ${REPOSITORY} ${saved.name} ${place.name} ${restoringTo(place)} ${flags.join(' ')} ${inProject(saved)}`,
    effect(world, archive) {
      requireRepository(world);
      const latest = get(archive.instanceBackups, instanceKey(saved));
      const copy = restored(latest.instance, place);
      putInstance(world, copy);
      for (const [disk, source] of Object.entries(latest.volumes)) {
        const volume = { ...source, name: names[disk] ?? source.name, project: copy.project, member: copy.member, snapshots: {} };
        if (!Object.values(copy.disks).includes(volumeKey(volume))) putVolume(world, volume);
        copy.disks[disk] = volumeKey(volume);
      }
    },
    mayFail: (world) => reasonsAgainstRestore(world, { instance: saved, volumes }, place),
  };
}

export const restoreVolumeBackup = (saved: Place, place: Place): Step => ({
  command: `backup restore ${REPOSITORY} --volume ${saved.pool}/${saved.name} ${place.name} ${restoringTo(place)} ${inProject(saved)}`,
  effect(world, archive) {
    requireRepository(world);
    putVolume(world, { ...get(archive.volumeBackups, nameOfVolume(saved)), ...place });
  },
});

const REPOSITORIES = '/1.0/x-backup-repositories';

export const BACKUP_STEPS: Record<string, StepKind> = {
  'add the repository': {
    weight: 3,
    route: `POST ${REPOSITORIES}`,
    choose(choice) {
      requireThat(choice.host.hasRestic && !(REPOSITORY in choice.world.repositories), 'restic');
      return addRepository();
    },
  },
  'remove the repository': { weight: 1, route: `DELETE ${REPOSITORIES}/{name}`, choose: withRepository(deleteRepository) },
  'back up': {
    weight: 2,
    route: `POST ${REPOSITORIES}/{name}/backups`,
    choose: withRepository((choice) => {
      const { key, ...place } = choice.instance();
      return {
        command: `backup create ${REPOSITORY} ${place.name} ${inProject(place)}`,
        effect(world, archive) {
          requireRepository(world);
          const instance = get(world.instances, key);
          const volumes = structuredClone(attachedTo(world, instance));
          for (const volume of Object.values(volumes)) backUpVolume({ world, archive }, volume);
          archive.instanceBackups[key] = { instance: copyOf(instance, { snapshots: {} }), volumes };
        },
      };
    }),
  },
  'back up a volume': {
    weight: 1,
    choose: withRepository((choice) => {
      const { key, ...place } = choice.volume();
      return {
        command: `backup create ${REPOSITORY} --volume ${place.pool}/${place.name} ${onMember(place)}`,
        effect(world, archive) {
          requireRepository(world);
          backUpVolume({ world, archive }, get(world.volumes, key));
        },
      };
    }),
  },
  'restore a backup': {
    weight: 2,
    route: `POST ${REPOSITORIES}/{name}/backups/{id}/restore`,
    choose: withRepository((choice) => {
      const [saved, place] = [choice.of(Object.values(choice.archive.instanceBackups)), choice.instancePlace()];
      // The restore would attach a volume that has such a name.
      const names = Object.entries(saved.volumes).map(([disk, { pool }]) => volumeKey({ ...place, pool, name: `${place.name}-${disk}` }));
      requireThat(!names.some((key) => key in choice.world.volumes), 'free names for the volumes');
      return restoreInstanceBackup(saved, place);
    }),
  },
  'restore a backup of a volume': {
    weight: 1,
    choose: withRepository((choice) => restoreVolumeBackup(choice.of(restorableVolumes(choice.archive)), choice.volumePlace())),
  },
};
