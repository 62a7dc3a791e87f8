import { Fault } from '@incus/base/fault.js';
import { repositoryAllowed, repositoryRefusal } from '@incus/api/projects/project-restrictions.js';
import { type BackupRepositoryRecord, getBackupRepository } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { findProject, getProject, listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { demand, may } from '../../access/authorizer.js';
import type { Caller } from '../../access/caller.js';
import { type ObjectRef, projectObject, SERVER } from '../../access/entitlements.js';
import { seriesOf, type SubjectName } from './subjects.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';

export const isAdministrator = (caller: Caller): boolean => may(caller, 'can_edit', SERVER);

export function objectOf({ type, project, pool, name }: SubjectName): ObjectRef {
  if (type === 'server') return SERVER;
  return type === 'custom' ? { type: 'storage_volume', project, name: `${pool}/custom/${name}` } : { type: 'instance', project, name };
}

/**
 * Backups outlive what they hold. A right on one object covers only that object's own backups: its holder could rename it to reach those
 * of another that is gone.
 */
export function mayUseBackup(view: View, caller: Caller, backup: RepositoryBackup): boolean {
  const { type, project, pool, name } = backup;
  if (type === 'server') return isAdministrator(caller);
  if (!may(caller, 'can_manage_backups', objectOf(backup))) return false;
  if (may(caller, 'can_manage_backups', { ...objectOf(backup), name: '' })) return true;
  const found = type === 'custom' ? findStorageVolume(view, { type, project, pool, name }) : findInstance(view, project, name);
  return found !== undefined && seriesOf({ ...backup, createdAt: found.createdAt }) === backup.series;
}

/** @throws Fault `forbidden` */
export const demandBackupsOf = (caller: Caller, subject: SubjectName): void =>
  demand(caller, subject.type === 'server' ? 'can_edit' : 'can_manage_backups', objectOf(subject));

/** Whether a project may use the repository. One that does not exist may not. */
export function isGiven(view: View, project: string, repository: string): boolean {
  const found = findProject(view, project);
  return found !== undefined && repositoryAllowed(found.config, repository);
}

/** @throws Fault `forbidden`, `not-found` */
export function requireGiven(view: View, project: string, repository: string): void {
  if (!repositoryAllowed(getProject(view, project).config, repository)) throw new Fault('forbidden', repositoryRefusal(repository));
}

/** The repository of a request about backups. The refusal does not tell whether it exists. @throws Fault `forbidden`, `not-found` */
export function repositoryFor(view: View, caller: Caller, name: string): BackupRepositoryRecord {
  const isOwn = ({ name: project }: { readonly name: string }): boolean =>
    may(caller, 'can_view', projectObject(project)) && isGiven(view, project, name);
  if (!isAdministrator(caller) && !(caller.allProjects && listProjects(view).some(isOwn))) {
    demand(caller, 'can_view', projectObject(caller.project));
    requireGiven(view, caller.project, name);
  }
  return getBackupRepository(view, name);
}
