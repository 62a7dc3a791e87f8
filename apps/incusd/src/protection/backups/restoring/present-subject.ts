import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { listSeriesHolders } from '@incus/db/repositories/backups/backup-series.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { holdersOf } from '../core/series.js';
import { findSubject, instanceSubject, type Subject } from '../core/subjects.js';
import { presentServicesOf } from '../core/stack-of-backup.js';

/** The instance or volume that a backup was made of, whatever its name is now. @throws Fault `invalid` if the project does not have it */
export function presentSubject(view: View, project: string, { backup, contents }: FoundBackup): Subject {
  const holder = backup.owner ? holdersOf(listSeriesHolders(view), contents.backups).get(backup.series) : undefined;
  const subject = holder === undefined || holder.kind === 'bucket' ? undefined : findSubject(view, { kind: holder.kind, id: holder.id });
  if (subject?.project !== (subject?.kind === 'volume' ? effectiveProject(view, project, 'storage.volumes') : project))
    throw invalid(`This project no longer has the ${quote(backup.name)} that the backup was made of. Restore it under a new name`);
  return subject;
}

/** As {@link presentSubject}. If the service that has made the backup is gone, it is a different one of its stack. */
export function presentService(view: View, project: string, found: FoundBackup): Subject {
  const services = found.backup.owner ? undefined : presentServicesOf(view, project, found.backup);
  if (services === undefined) return presentSubject(view, project, found);
  if (services[0] === undefined) throw invalid('The stack is down. Run "incus stack up" first');
  return instanceSubject(services.find(({ location }) => location === found.backup.location) ?? services[0]);
}
