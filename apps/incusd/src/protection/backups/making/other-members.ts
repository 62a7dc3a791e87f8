import type { IncusClient } from '@incus/client/incus-client.js';
import { faultFrom } from '@incus/base/fault.js';
import type { RepositoryBackupsPost } from '@incus/api/storage/backup-repository.js';
import { quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { link } from '../../../core/access/caller.js';

/** One service for each member that has some. Its backup holds the others there. */
export const oneForEachMember = (services: readonly InstanceRecord[]): InstanceRecord[] =>
  [...Map.groupBy(services, ({ nodeId }) => nodeId).values()].flatMap(([first]) => first ?? []);

/** Makes the backup that the schedule of the instance would make. @throws Fault */
export async function backUpAsScheduled(client: IncusClient, repository: string, { project, name }: InstanceRecord): Promise<void> {
  const post: RepositoryBackupsPost = { type: 'instance', name, pool: '', full: false, as_scheduled: true };
  try {
    const url = link('default', 'x-backup-repositories', repository, 'backups');
    await (await client.useProject(project).operation('POST', url, post)).wait();
  } catch (cause) {
    throw faultFrom(`The backup of instance ${quote(name)} has failed`, cause);
  }
}
