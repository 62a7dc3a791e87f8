import { Fault } from '@incus/base/fault.js';
import { repositoryAllowed, repositoryRefusal } from '@incus/api/projects/project-restrictions.js';
import {
  type BackupRepositoryRecord,
  getBackupRepository,
  isGiven,
} from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { getProject, listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { demand, may } from '../../../core/access/authorizer.js';
import type { Caller } from '../../../core/access/caller.js';
import { type ObjectRef, projectObject, SERVER } from '../../../core/access/entitlements.js';
import type { Home } from './backup-labels.js';
import type { SubjectName } from './subjects.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { isSameLineage } from '@incus/base/lineage.js';
import { restrictedBy } from '@incus/api/projects/project-remedies.js';

export const isAdministrator = (caller: Caller): boolean => may(caller, 'can_edit', SERVER);

export function objectOf({ type, project, pool, name }: SubjectName): ObjectRef {
  if (type === 'server') return SERVER;
  if (type === 'bucket') return { type: 'storage_bucket', project, name: `${pool}/${name}` };
  return type === 'custom' ? { type: 'storage_volume', project, name: `${pool}/custom/${name}` } : { type: 'instance', project, name };
}

/** Buckets have no entitlement for backups, and theirs hold the secret keys. */
const entitlementFor = ({ type }: Pick<SubjectName, 'type'>) =>
  type === 'server' || type === 'bucket' ? 'can_edit' : 'can_manage_backups';

/** The name that the project of a backup has now. Undefined: it is gone, or is that of a different cluster. */
export function presentProjectOf(
  { project, writer }: Pick<RepositoryBackup, 'project' | 'writer'>,
  home: Home | undefined,
  here: {
    readonly cluster: string;
    readonly writer: string;
    readonly projects: readonly { readonly id: number; readonly name: string }[];
    readonly byUpgradeName: ReadonlyMap<string, string>;
  },
): string | undefined {
  if (home === undefined) return here.byUpgradeName.get(project);
  if (!isSameLineage(home.cluster, here.cluster)) return writer === here.writer ? project : undefined;
  const name = here.projects.find(({ id }) => id === home.projectId)?.name;
  // A database that is restored from an earlier state gives the same IDs to different projects.
  return home.cluster === here.cluster || name === project ? name : undefined;
}

/**
 * Backups outlive what they hold. A right on one object covers only that object's own backups: its holder could rename it to reach those
 * of another that is gone. An administrator also reaches those of projects that are gone.
 * @param given The projects that may use the repository.
 */
export function mayUseBackup(
  caller: Caller,
  backup: Pick<RepositoryBackup, keyof SubjectName | 'owner'>,
  { given, hasProject }: { readonly given: ReadonlySet<string>; readonly hasProject: boolean },
): boolean {
  const isAdmin = isAdministrator(caller);
  if (backup.type === 'server') return isAdmin;
  const mayManage = (object: ObjectRef, project: string): boolean =>
    (isAdmin || given.has(project)) && may(caller, entitlementFor(backup), object);
  const { owner, project } = backup;
  if (owner && mayManage(objectOf({ ...backup, ...owner }), owner.project)) return true;
  return (isAdmin || hasProject) && [objectOf(backup), { ...objectOf(backup), name: '' }].every((object) => mayManage(object, project));
}

/** @throws Fault `forbidden` */
export const demandBackupsOf = (caller: Caller, subject: SubjectName): void => demand(caller, entitlementFor(subject), objectOf(subject));

/** @throws Fault `forbidden`, `not-found` */
export function requireGiven(view: View, project: string, repository: string): void {
  if (!repositoryAllowed(getProject(view, project).config, repository))
    throw new Fault('forbidden', repositoryRefusal(repository), restrictedBy(project, ['restricted.backups.repositories']));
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
