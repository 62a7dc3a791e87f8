import type { UseQueryResult } from '@tanstack/react-query';
import type { BackupJob, BackupRepository, RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { appendQuery, path, type Query } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { useProjectUrl } from '../../api/session.js';
import { flag, type Word } from '../../text/commands.js';
import { formatTime } from '../../text/format.js';

export const REPOSITORIES = '/1.0/x-backup-repositories';

/** The end of a job causes no lifecycle event. */
const JOBS_POLL_MS = 15_000;

/** What a backup holds, or what a job works on. */
export type Subject = Pick<BackupJob, 'type' | 'project' | 'name' | 'pool'>;

/** @param rest Such as `/backups`, already escaped. */
export const repositoryUrl = (name: string, rest = '', query: Query = {}): string =>
  appendQuery(`${REPOSITORIES}${path`/${name}`}${rest}`, query);

export const repositoryPage = (name: string): string => path`/backups/${name}`;

/** @param project Undefined: all projects. */
export const scopeOf = (project: string | undefined): Query => (project === undefined ? { 'all-projects': true } : { project });

/** Those that the user may use in the current project. */
export const useRepositories = (): UseQueryResult<BackupRepository[]> => useApi(useProjectUrl()(REPOSITORIES, { recursion: 1 }));

/** @param project Undefined: all projects, and for administrators the jobs of the repositories. */
export const useJobs = (project: string | undefined): UseQueryResult<BackupJob[]> =>
  useApi(appendQuery('/1.0/x-backup-jobs', scopeOf(project)), { refresh: 'actions', everyMs: JOBS_POLL_MS });

export const TYPE_NAMES: Readonly<Record<Subject['type'], string>> = {
  container: 'Container',
  'virtual-machine': 'VM',
  custom: 'Volume',
  bucket: 'Bucket',
  server: 'Control plane',
  prune: 'Prune',
  verify: 'Verification',
  drill: 'Recovery drill',
};

export const nameOf = ({ type, name, pool }: Subject): string =>
  type === 'custom' || type === 'bucket' ? `${pool}/${name}` : name || TYPE_NAMES[type];

/** How the commands of `incus backup` name it. */
export const subjectWord = (subject: Subject): Word =>
  subject.type === 'custom' || subject.type === 'bucket'
    ? flag(subject.type === 'custom' ? 'volume' : 'bucket', nameOf(subject))
    : subject.name || '--server';

export interface BackupProps {
  readonly repository: string;
  readonly backup: RepositoryBackup;
}

export const shortId = ({ id }: RepositoryBackup): string => id.slice(0, 8);

export const backupUrl = ({ repository, backup }: BackupProps, rest: string, query: Query): string =>
  repositoryUrl(repository, `${path`/backups/${backup.id}`}${rest}`, query);

export const backupTitle = (backup: RepositoryBackup): string => `${nameOf(backup)} from ${formatTime(backup.created_at)}`;
