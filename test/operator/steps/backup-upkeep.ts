/** Restores in place, drills, and the removal of backups. */
import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import type { FollowUp } from '../follow-up.js';
import { attachedTo, countsAsMounted, isDependent, isInService, isMounted, stopped, usersOf } from '../relations.js';
import { ANY, get, instanceKey, isEmpty, REPOSITORY, requireThat, type SavedInstance, type Volume, volumeKey } from '../world.js';
import { nameOfVolume, requireRepository, restorableVolumes, withRepository } from './backups.js';
import { blockVolumeReason, lacksProfile } from './exports.js';
import { type Choice, inProject, type Step, type StepKind, UNINTERRUPTED } from './step.js';

const ROUTE = '/1.0/x-backup-repositories/{name}';

const ownBackup = (choice: Choice): SavedInstance =>
  choice.of(Object.values(choice.archive.instanceBackups).filter(({ instance }) => instance.hints.isOrphan !== true));

const keysOf = (volumes: Record<string, Volume>): object =>
  Object.fromEntries(Object.entries(volumes).map(([disk, volume]) => [disk, volumeKey(volume)]));

function restoreInPlace(choice: Choice): Step {
  const { instance: chosen, volumes } = ownBackup(choice);
  const key = instanceKey(chosen);
  const present = attachedTo(choice.world, get(choice.world.instances, key));
  requireThat(isDeepStrictEqual(keysOf(present), keysOf(volumes)), 'the volumes of the backup');
  requireThat(isDeepStrictEqual(get(choice.world.instances, key).dependents, chosen.dependents), 'the dependent volumes of the backup');
  // The model does not know whether the other devices of a backup still lead anywhere.
  const canStart = Object.keys({ ...chosen.disks, ...chosen.nics }).every((device) => device in volumes);
  return {
    command: `backup restore ${REPOSITORY} ${chosen.name} --in-place --discard ${canStart ? '--restart' : ''} ${inProject(chosen)}`,
    isAlone: true,
    effect(world, archive) {
      requireRepository(world);
      const saved = get(archive.instanceBackups, key);
      const { marker, note, disks, nics, dependents } = structuredClone(saved.instance);
      for (const [disk, volume] of Object.entries(saved.volumes)) {
        const isOwn = usersOf(world, volumeKey(volume)).every((user) => instanceKey(user) === key);
        if (isOwn) get(world.volumes, volumeKey(volume)).marker = volume.marker;
        disks[disk] = volumeKey(volume);
      }
      Object.assign(canStart ? get(world.instances, key) : stopped(world, key), { marker, note, disks, nics, dependents, routes: ANY });
    },
    mayFail: (world) => blockVolumeReason(world, chosen, key),
  };
}

function restoreVolumeInPlace(choice: Choice): Step {
  const saved = choice.of(restorableVolumes(choice.archive).filter(({ hints }) => hints.isOrphan !== true));
  const key = volumeKey(saved);
  const namesakes = Object.values(choice.world.volumes).filter((one) => nameOfVolume(one) === nameOfVolume(saved));
  requireThat(namesakes.length === 1, 'a name that only one member has');
  return {
    command: `backup restore ${REPOSITORY} --volume ${saved.pool}/${saved.name} --in-place --discard ${inProject(saved)}`,
    isAlone: true,
    effect(world, archive) {
      requireRepository(world);
      requireThat(!isMounted(world, key), 'a volume that no running instance uses');
      get(world.volumes, key).marker = get(archive.volumeBackups, nameOfVolume(saved)).marker;
    },
    mayFail: (world) => ({
      'a dependent volume is restored with its instance': isDependent(world, key),
      'an instance that an evacuation has stopped keeps its volumes': countsAsMounted(world, key),
    }),
  };
}

function restoreFile(choice: Choice): Step {
  const { instance } = ownBackup(choice);
  const key = instanceKey(instance);
  requireThat(instance.type === 'container', 'a container, because the backup of a VM has no single files');
  return {
    ...UNINTERRUPTED,
    command: `backup file restore ${REPOSITORY} ${instance.name} /marker --force ${inProject(instance)}`,
    effect(world, archive) {
      requireRepository(world);
      const [present, saved] = [get(world.instances, key), get(archive.instanceBackups, key)];
      // The fake drivers keep written files in memory.
      if (choice.host.isReal) present.marker = saved.instance.marker;
    },
  };
}

function drill(choice: Choice): Step {
  const { instance } = ownBackup(choice);
  const key = instanceKey(instance);
  requireThat(instance.type === 'container', 'a container, because an empty VM has no agent');
  return {
    command: `backup drill ${REPOSITORY} ${instance.name} ${inProject(instance)}`,
    isAlone: true,
    effect(world, archive) {
      requireRepository(world);
      get(archive.instanceBackups, key);
      requireThat(isInService(world, get(world.instances, key).member), 'a member in service');
    },
    mayFail: (world) => ({ 'a profile of the backup is gone': lacksProfile(world, instance) }),
  };
}

/** The newest first. */
async function backupIds(then: FollowUp, project: string): Promise<string[]> {
  const url = `/1.0/x-backup-repositories/${REPOSITORY}/backups?recursion=1&project=${project}`;
  const backups = await then.read<{ id: string; created_at: string }[]>(url);
  return backups.sort((a, b) => Date.parse(b.created_at) - Date.parse(a.created_at)).map(({ id }) => id);
}

/** Afterwards the backup before it is the latest again. */
function protectAndDelete(choice: Choice): Step {
  const { key, ...instance } = choice.instance();
  requireThat(isEmpty(instance.disks), 'a backup without volumes');
  const backup = (verb: string, name = ''): string => `backup ${verb} ${REPOSITORY} ${name} ${inProject(instance)}`;
  return {
    ...UNINTERRUPTED,
    command: backup('create', instance.name),
    effect(world) {
      requireRepository(world);
      get(world.instances, key);
    },
    async followUp(then) {
      const [id, ...others] = await backupIds(then, instance.project);
      await then.run(backup('protect', id));
      await then.expectRefusal(backup('delete', id), /protected/);
      await then.run(backup('unprotect', id));
      await then.run(backup('delete', id));
      await then.run(backup('prune'));
      assert.deepEqual((await backupIds(then, instance.project)).sort(), others.sort());
    },
  };
}

export const BACKUP_UPKEEP_STEPS: Record<string, StepKind> = {
  'restore in place': { weight: 6, choose: withRepository(restoreInPlace) },
  'restore a volume in place': { weight: 4, choose: withRepository(restoreVolumeInPlace) },
  'restore a file': { weight: 3, route: `POST ${ROUTE}/backups/{id}/files`, choose: withRepository(restoreFile) },
  drill: { weight: 3, route: `POST ${ROUTE}/drills`, choose: withRepository(drill) },
  'protect, delete and prune a backup': {
    weight: 1,
    laterRoutes: [`PATCH ${ROUTE}/backups/{id}`, `DELETE ${ROUTE}/backups/{id}`, `POST ${ROUTE}/prune`],
    choose: withRepository(protectAndDelete),
  },
};
