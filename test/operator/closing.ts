/** The end of a round: every snapshot, export and backup must restore, and then everything must be deletable. */
import type { Protection } from '@incus/api/cluster/protection.js';
import { countsAsMounted, isDependent, profileNamesOf, savedInstancesOf } from './relations.js';
import type { Command } from './script.js';
import { deleteRepository, addRepository, restorableVolumes, restoreInstanceBackup, restoreVolumeBackup } from './steps/backups.js';
import { deleteBucket, importBucket } from './steps/buckets.js';
import { importInstance, importVolume } from './steps/exports.js';
import { deleteInstance, power } from './steps/instances.js';
import { join, restoreMember } from './steps/members.js';
import { createProfile, deleteNetwork, deleteProfile } from './steps/settings.js';
import { restoreInstance, restoreVolume } from './steps/snapshots.js';
import type { Step } from './steps/step.js';
import { deleteVolume } from './steps/volumes.js';
import { isEmpty, MEMBERS, type State, volumeKey } from './world.js';
import { deleteNetworkObject } from './steps/network-objects.js';

type Steps = Generator<readonly [kind: string, step: Step]>;
type Now = () => State;

const PLACE = { project: 'default', pool: 'default', member: MEMBERS[0], name: 'restored' };

/** @param now The state after the last command. @param promised What the status has called restorable. */
export function* closingCommands(now: Now, restores: boolean, promised: readonly Protection[] = []): Generator<Command> {
  const parts = restores ? [members, snapshots, data, archive, () => restorable(now, promised), settings] : [members, data, settings];
  for (const part of parts)
    for (const [kind, step] of part(now)) yield { via: MEMBERS[0], ...step, kind: `at the end, ${kind}`, mayFail: () => ({}) };
}

function* members(now: Now): Steps {
  for (const { status, ...instance } of Object.values(now().world.instances))
    if (status !== 'Stopped') yield ['stop', power(instance, 'stop --force', 'Stopped')];
  for (const member of MEMBERS) {
    const status = now().world.members[member];
    if (status === undefined) yield ['join', join(member)];
    else if (status !== 'Online') yield ['restore a member', restoreMember(member, '--action skip')];
  }
}

function* snapshots(now: Now): Steps {
  for (const instance of Object.values(now().world.instances))
    for (const snapshot of Object.keys(instance.snapshots)) {
      const step = restoreInstance(instance, snapshot);
      if (!Object.values(step.mayFail?.(now().world) ?? {}).includes(true)) yield ['restore', step];
    }
  for (const volume of Object.values(now().world.volumes))
    if (!isDependent(now().world, volumeKey(volume)) && !countsAsMounted(now().world, volumeKey(volume)))
      for (const snapshot of Object.keys(volume.snapshots)) yield ['restore a volume', restoreVolume(volume, snapshot)];
}

function* data(now: Now): Steps {
  for (const instance of Object.values(now().world.instances)) yield ['delete', deleteInstance(instance, '')];
  for (const volume of Object.values(now().world.volumes)) yield ['delete a volume', deleteVolume(volume)];
  for (const bucket of Object.values(now().world.buckets)) yield ['delete a bucket', deleteBucket(bucket)];
}

function* archive(now: Now): Steps {
  const { instanceExports, volumeExports, bucketExports, instanceBackups, volumeBackups } = now().archive;

  for (const profile of new Set(savedInstancesOf(now().archive).flatMap(profileNamesOf)))
    if (profile !== 'default' && !(profile in now().world.profiles)) yield ['create a profile', createProfile(profile)];
  if (!isEmpty({ ...instanceBackups, ...volumeBackups }) && isEmpty(now().world.repositories))
    yield ['add the repository', addRepository()];
  for (const restore of [
    ...Object.entries(instanceExports).map(([file, saved]) => ['import', importInstance(file, saved, PLACE)] as const),
    ...Object.keys(volumeExports).map((file) => ['import a volume', importVolume(file, PLACE)] as const),
    ...Object.keys(bucketExports).map((file) => ['import a bucket', importBucket(file, PLACE)] as const),
    ...Object.values(instanceBackups).map((saved) => ['restore a backup', restoreInstanceBackup(saved, PLACE)] as const),
    ...restorableVolumes(now().archive).map((saved) => ['restore a backup of a volume', restoreVolumeBackup(saved, PLACE)] as const),
  ]) {
    yield restore;
    yield* data(now);
  }
}

function* restorable(now: Now, promised: readonly Protection[]): Steps {
  for (const { type, project, restores } of promised)
    for (const { repository, backup } of restores.filter(({ restorable_to }) => restorable_to !== null)) {
      if (type === 'bucket') continue;
      const url = `/1.0/x-backup-repositories/${repository}/backups/${backup}/restore?project=${project}`;
      const command = `query --wait -X POST ${url} -d {"name":"${PLACE.name}"}`;
      yield [
        'restore what the status has promised',
        { command, effect: (world, _archive, seen) => Object.assign(world, structuredClone(seen)) },
      ];
      yield* data(now);
    }
}

function* settings(now: Now): Steps {
  for (const profile of Object.keys(now().world.profiles)) yield ['delete a profile', deleteProfile(profile)];
  for (const network of Object.keys(now().world.networks)) yield ['delete a network', deleteNetwork(network)];
  for (const path of Object.keys(now().world.networkObjects))
    if (path in now().world.networkObjects) yield ['delete an object of networks', deleteNetworkObject(path)];
  if (!isEmpty(now().world.repositories)) yield ['remove the repository', deleteRepository()];
}
