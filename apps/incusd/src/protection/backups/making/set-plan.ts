import type { BackupVolume } from '@incus/api/storage/backup-repository.js';
import { findBackupJob } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import type { View } from '@incus/db/store/store.js';
import { demandBackupsOf, isGiven, requireGiven } from '../core/backup-rights.js';
import { isInSet, volumesOfSet } from '../core/set-members.js';
import { type Subject, volumeSubject } from '../core/subjects.js';
import type { WorkOrder } from '../core/work-order.js';

/** An instance or a volume that is backed up. */
export interface Member {
  readonly subject: Subject;
  readonly series: string;
  /** The ID of its last backup. */
  readonly parent: string | undefined;
  /** When that began, unless an attempt has failed since. */
  readonly previousAt: string | undefined;
  /** Of a volume in the set of an instance. */
  readonly disk?: Pick<BackupVolume, 'device' | 'dependent'> | undefined;
}

export interface SetPlan<M = Member> {
  /** The subject of the job comes last: its backup says which others belong to it. */
  readonly members: readonly M[];
  /** As `POOL/NAME`. */
  readonly leftOut: readonly string[];
}

/** @throws Fault `forbidden` if the caller may not back up one of the volumes */
export function planSet(
  view: View,
  subject: Subject,
  { caller, repository }: Pick<WorkOrder, 'caller' | 'repository'>,
): SetPlan<Omit<Member, 'series'>> {
  const memberOf = (one: Subject, disk?: Member['disk']): Omit<Member, 'series'> => {
    const job = findBackupJob(view, { repositoryId: repository.id, kind: one.kind, objectId: one.id });
    return { subject: one, disk, parent: job?.backup || undefined, previousAt: (job?.error === '' && job.succeededAt) || undefined };
  };
  if (subject.kind === 'volume') return { members: [memberOf(subject)], leftOut: [] };
  const attached = volumesOfSet(view, subject.instance);
  const wanted = attached.filter((one) => isInSet(subject.instance, one, caller === undefined));
  if (caller !== undefined)
    for (const { volume } of wanted) {
      demandBackupsOf(caller, { ...volume, type: 'custom' });
      requireGiven(view, volume.project, repository.name);
    }
  const taken = wanted.filter(({ volume }) => isGiven(view, volume.project, repository.name));
  return {
    members: [...taken.map(({ volume, ...disk }) => memberOf(volumeSubject(view, volume), disk)), memberOf(subject)],
    leftOut: attached.filter((one) => !taken.includes(one)).map(({ volume }) => `${volume.pool}/${volume.name}`),
  };
}
