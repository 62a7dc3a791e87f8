/** The tags by which a snapshot in a repository says what it holds. A new server needs nothing else to list the backups. */
import { requireFormat, STORED_FORMATS } from '@incus/base/stored-formats.js';
import type { BackupSubjectType, RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import type { ResticSnapshot, SnapshotLabels } from '@incus/drivers/restic/restic-snapshots.js';
import type { SubjectName } from './subjects.js';

export const BACKUP_TAG = 'incus';
/** Instead, of a pass over files that may be changing. It is never listed, and the next prune removes it. */
export const DRAFT_TAG = 'incus-draft';
/** Instead, of what a repair has left of a backup. */
export const DAMAGED_TAG = 'incus-damaged';
/** Followed by the version of the layout: the files in a snapshot, and its other tags. */
const FORMAT_TAG = 'incus-format=';

const TYPES: readonly BackupSubjectType[] = ['container', 'virtual-machine', 'custom', 'server'];

export function labelsOf({ type, project, name, pool }: SubjectName, series: string, member: string): SnapshotLabels {
  // restic splits tags at commas.
  const fields = Object.entries({ type, project, name, pool, member }).map(([key, value]) => `incus-${key}=${encodeURIComponent(value)}`);
  return { host: series, tags: [BACKUP_TAG, `${FORMAT_TAG}${STORED_FORMATS.backup}`, ...fields] };
}

/** @throws NewerFormat */
export function requireLayout({ id, tags }: ResticSnapshot): void {
  for (const tag of tags)
    if (tag.startsWith(FORMAT_TAG)) requireFormat('backup', Number(tag.slice(FORMAT_TAG.length)), `Backup "${id.slice(0, 8)}"`);
}

export const asDraft = ({ host, tags }: SnapshotLabels): SnapshotLabels => ({
  host,
  tags: tags.map((tag) => (tag === BACKUP_TAG ? DRAFT_TAG : tag)),
});

/** For a backup that builds on a draft, which has added most of its data. */
export const afterDraft = ({ host, tags }: SnapshotLabels, addedBytes: number): SnapshotLabels => ({
  host,
  tags: [...tags, `incus-drafted=${addedBytes}`],
});

/** Undefined for a snapshot of another program. */
export function backupOf({ id, host, tags, time, size, added }: ResticSnapshot): RepositoryBackup | undefined {
  const fields = new URLSearchParams(tags.filter((tag) => tag.startsWith('incus-')).join('&'));
  const field = (key: string): string => fields.get(`incus-${key}`) ?? '';
  const type = TYPES.find((known) => known === field('type'));
  if (type === undefined) return undefined;
  return {
    id,
    type,
    project: field('project'),
    name: field('name'),
    pool: field('pool'),
    series: host,
    location: field('member'),
    created_at: time,
    size,
    added: added + (Number(field('drafted')) || 0),
  };
}

/**
 * Leaves out what other servers have written since this writer began, such as a test server with a copy of an instance. Earlier backups may
 * be those of a predecessor. @param snapshots Oldest first.
 */
export function withoutRivals(snapshots: readonly ResticSnapshot[], ownTags: readonly string[]): ResticSnapshot[] {
  const isOwn = ({ tags }: ResticSnapshot): boolean => ownTags.every((tag) => tags.includes(tag));
  const first = snapshots.findIndex(isOwn);
  return snapshots.filter((snapshot, index) => first < 0 || index < first || isOwn(snapshot));
}
