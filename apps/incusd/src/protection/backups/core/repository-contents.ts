/** What a repository has, from one listing. */
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import type { BackupRepositoryRecord } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { Restic } from '@incus/drivers/restic/restic.js';
import { listSnapshots, type ResticSnapshot } from '@incus/drivers/restic/restic-snapshots.js';
import { BACKUP_TAG, backupOf, DEEP_TAG, DRAFT_TAG, protectedBy, PROTECTION_TAG, requireLayout, withoutRivals } from './backup-labels.js';

export interface RepositoryContents {
  readonly snapshots: readonly ResticSnapshot[];
  /** Oldest first, also the damaged ones. */
  readonly backups: readonly RepositoryBackup[];
  /** Neither damaged nor foreign. */
  readonly usable: readonly RepositoryBackup[];
}

type Known = Pick<BackupRepositoryRecord, 'damage' | 'incomplete'>;

export const isDamaged = ({ damage, incomplete = [] }: Known, id: string): boolean =>
  [...(damage?.backups ?? []), ...incomplete].some((known) => id.startsWith(known));

/** The volumes that a set has lost, for people. */
export const missingVolumes = ({ volumes = [] }: RepositoryBackup): string =>
  volumes.flatMap(({ pool, name, path, backup }) => (backup === '' ? (path ?? `${pool}/${name}`) : [])).join(', ');

/** @param snapshots Oldest first. */
export function contentsOf(snapshots: readonly ResticSnapshot[], repository: Known, ownTags: readonly string[]): RepositoryContents {
  const held = new Set(snapshots.filter(({ tags }) => tags.includes(PROTECTION_TAG)).map(protectedBy));
  const tagged = snapshots.filter(({ tags }) => tags.includes(BACKUP_TAG));
  const own = new Set(withoutRivals(tagged, ownTags).map(({ id }) => id));
  const listed = tagged.flatMap((snapshot) => backupOf(snapshot) ?? []);
  const parts = new Map(
    listed
      .filter(({ id, type, set }) => type === 'custom' && set !== '' && !isDamaged(repository, id))
      .map(({ id, set, series }) => [`${set} ${series}`, id]),
  );
  const services = new Map(
    listed.filter(({ id, stack }) => stack && !isDamaged(repository, id)).map(({ id, set, name }) => [`${set} ${name}`, id]),
  );
  const stackOf = ({ stack, set }: RepositoryBackup): Pick<RepositoryBackup, 'stack'> | undefined =>
    stack && { stack: { ...stack, services: stack.services.map(({ name }) => ({ name, backup: services.get(`${set} ${name}`) ?? '' })) } };
  const backups = listed.map((backup) => ({
    ...backup,
    ...stackOf(backup),
    foreign: !own.has(backup.id),
    protected: held.has(backup.id),
    volumes: (backup.volumes ?? []).map((volume) => ({ ...volume, backup: parts.get(`${backup.set} ${volume.series}`) ?? '' })),
  }));
  return { snapshots, backups, usable: backups.filter(({ id, foreign }) => !foreign && !isDamaged(repository, id)) };
}

/** Also with backups of a newer layout. */
export const listContents = async (restic: Restic, repository: Known, signal: AbortSignal): Promise<RepositoryContents> =>
  contentsOf(await listSnapshots(restic, [BACKUP_TAG, PROTECTION_TAG, DEEP_TAG], signal), repository, restic.tags);

/** For work that judges, removes or chooses among all backups. @throws NewerFormat if one has a newer layout */
export async function knownContents(restic: Restic, repository: Known, signal: AbortSignal): Promise<RepositoryContents> {
  const contents = await listContents(restic, repository, signal);
  contents.snapshots.forEach(requireLayout);
  return contents;
}

/** Those of passes over changing files. Oldest first. @throws NewerFormat */
export async function knownDrafts(restic: Restic, signal: AbortSignal): Promise<ResticSnapshot[]> {
  const drafts = await listSnapshots(restic, [DRAFT_TAG], signal);
  drafts.forEach(requireLayout);
  return drafts;
}

/** The IDs of the backups that were made for this one: those of its volumes, and of the other services of its stack. */
export function partsOfSet({ id, series, volumes = [], stack }: RepositoryBackup): string[] {
  const services = stack?.series === series ? stack.services : [];
  return [...volumes, ...services].map(({ backup }) => backup).filter((part) => part !== '' && part !== id);
}
