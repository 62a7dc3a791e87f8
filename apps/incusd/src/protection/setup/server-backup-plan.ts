/** The backups of the server's own state, without which its routes, certificates and settings are lost with it. */
import { isRestrictedProject, repositoryAllowed } from '@incus/api/projects/project-restrictions.js';
import { quote } from '@incus/api/values/go-text.js';
import { findBackupJob } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { type BackupRepositoryRecord, listBackupRepositories } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { type Caller, link } from '../../core/access/caller.js';
import { isTimed } from '../../storage/snapshots/snapshot-schedule.js';
import { isAdministrator } from '../backups/core/backup-rights.js';
import { type BackupPlan, type Change, keysText, WITHOUT_BACKUPS } from './changes.js';

/** More often than the data, so that a recovery gets the stored files of the version that it restores. */
const SCHEDULE = '@hourly';
const KEEP = '24h,7d,4w,12m';

const NO_SERVER_BACKUPS = 'The server itself gets no backups. Set server.schedule on a repository that only administrators can read';

const scheduleOf = ({ config }: BackupRepositoryRecord): string => config['server.schedule'] ?? '';

/** @param isOutdated The last backup of the server lacks what the command protects. */
export function planServerBackups(
  view: View,
  caller: Caller,
  used: BackupRepositoryRecord,
  { isOutdated }: { readonly isOutdated: boolean },
): BackupPlan {
  if (!isAdministrator(caller)) return WITHOUT_BACKUPS;
  // That backup has every secret of the cluster, and a tenant may know the password of its repository.
  const isOfTenant = listProjects(view).some(({ config }) => isRestrictedProject(config) && repositoryAllowed(config, used.name));
  const isNew = scheduleOf(used) === '' && !isOfTenant;
  const repository = isNew ? used : [used, ...listBackupRepositories(view)].find((one) => isTimed(scheduleOf(one)));
  if (repository === undefined) return { ...WITHOUT_BACKUPS, notes: [NO_SERVER_BACKUPS] };
  const url = link('default', 'x-backup-repositories', repository.name);
  const hasBackup = Boolean(findBackupJob(view, { repositoryId: repository.id, kind: 'server', objectId: 0 })?.succeededAt);
  // Rules would delete the backups that the user has made by hand.
  const keys = { 'server.schedule': SCHEDULE, ...(hasBackup || repository.config['server.keep'] ? {} : { 'server.keep': KEEP }) };
  const schedule: Change = {
    text: `Back up the server's settings and certificates to ${quote(repository.name)} (${keysText(keys)})`,
    make: (requests) => requests.send('PATCH', url, { body: { config: keys } }),
  };
  const first: Change = {
    text: 'Make a backup of the server now',
    make: (requests) => requests.send('POST', `${url}/backups`, { body: { type: 'server' } }),
  };
  // The schedule serves other workloads too, so it is not among the changes that a failure undoes.
  return {
    ...WITHOUT_BACKUPS,
    firstBackups: [...(isNew ? [schedule] : []), ...(isOutdated || !hasBackup ? [first] : [])],
  };
}
