/** Backups in a repository. They hold neither snapshots nor the volumes of an instance. */
import { dependentsOf, isInService, putInstance, putVolume } from '../relations.js';
import {
  add,
  type Archive,
  get,
  type Instance,
  instanceKey,
  isEmpty,
  type Place,
  REPOSITORY,
  requireThat,
  take,
  type Volume,
  type World,
} from '../world.js';
import { copyOf } from './copies.js';
import { lacksProfile, restored } from './exports.js';
import { type Choice, inProject, onMember, type Step, type StepKind } from './step.js';

const nameOfVolume = ({ project, pool, name }: Place): string => `${project}/${pool}/${name}`;
const restoringTo = ({ pool, member, project }: Place): string => `--storage ${pool} --target ${member} --target-project ${project}`;
const requireRepository = ({ repositories }: World): true => get(repositories, REPOSITORY);

function backUpVolume(archive: Archive, volume: Volume): void {
  const former = archive.volumeBackups[nameOfVolume(volume)];
  const isAmbiguous = former !== undefined && (former.hints.isAmbiguous === true || former.member !== volume.member);
  archive.volumeBackups[nameOfVolume(volume)] = { ...volume, snapshots: {}, hints: { isAmbiguous } };
}

/** The client asks for an ID if different members have backed up volumes of one name. */
export const restorableVolumes = ({ volumeBackups }: Archive): Volume[] =>
  Object.values(volumeBackups).filter(({ hints }) => hints.isAmbiguous !== true);

const withRepository =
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

export const restoreInstanceBackup = (saved: Instance, place: Place): Step => ({
  command: `backup restore ${REPOSITORY} ${saved.name} ${place.name} ${restoringTo(place)} ${inProject(saved)}`,
  effect(world, archive) {
    requireRepository(world);
    putInstance(world, restored(get(archive.instanceBackups, instanceKey(saved)), place));
  },
  mayFail: (world) => lacksProfile(world, saved) || !isInService(world, place.member),
});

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
          for (const volume of Object.values(dependentsOf(world, instance))) backUpVolume(archive, volume);
          // A dependent volume has a backup of its own, which must be restored first. The model does not do that.
          if (isEmpty(instance.dependents)) archive.instanceBackups[key] = copyOf(instance, { snapshots: {} });
          else delete archive.instanceBackups[key];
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
          backUpVolume(archive, get(world.volumes, key));
        },
      };
    }),
  },
  'restore a backup': {
    weight: 2,
    route: `POST ${REPOSITORIES}/{name}/backups/{id}/restore`,
    choose: withRepository((choice) =>
      restoreInstanceBackup(choice.of(Object.values(choice.archive.instanceBackups)), choice.instancePlace()),
    ),
  },
  'restore a backup of a volume': {
    weight: 1,
    choose: withRepository((choice) => restoreVolumeBackup(choice.of(restorableVolumes(choice.archive)), choice.volumePlace())),
  },
};
