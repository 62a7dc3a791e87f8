/** Backup repositories that would go with a retiring server. This runs on that server. */
import { hostname, networkInterfaces } from 'node:os';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { quote } from '@incus/api/values/go-text.js';
import { messageOf } from '@incus/base/fault.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { BackupRepositoryRecord } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { onMember, type Task } from '../core/task.js';
import type { Retirement } from './retirement.js';

/** The host in `sftp:user@host:/path`, `rest:https://host:8000/path` or `s3:host/bucket`. Empty for other back ends. */
export function hostOfRepository(url: string): string {
  const found = /^(?:sftp|rest|s3):(?:(?:\w+:)?\/\/)?(?:[^@/]*@)?(?:\[([^\]]+)\]|([^:/]+))/.exec(url);
  return (found?.[1] ?? found?.[2] ?? '').toLowerCase();
}

function isOwnHost(host: string): boolean {
  const addresses = Object.values(networkInterfaces()).flatMap((entries = []) => entries.map(({ address }) => address));
  return [...addresses, 'localhost', hostname().toLowerCase()].includes(host);
}

/** @returns The IDs, or why there are none. */
function backupsOn(client: IncusClient, repository: string, member: string): Promise<Set<string> | string> {
  const url = onMember(`${link(DEFAULT_PROJECT, 'x-backup-repositories', repository, 'backups')}?all-projects=true`, member);
  return client.get<RepositoryBackup[]>(url).then(({ value }) => new Set(value.map(({ id }) => id)), messageOf);
}

export async function judgeRepository(
  client: IncusClient,
  { node, heirs }: Retirement,
  { name, url }: BackupRepositoryRecord,
): Promise<Partial<Task>> {
  const subject = `Backup repository ${quote(name)}`;
  if (isOwnHost(hostOfRepository(url)))
    return { obstacles: [`${subject} is on this server. Copy it to a different one, delete it here, and create it with the new address`] };
  if (!url.startsWith('/')) return {};
  const own = await backupsOn(client, name, node.name);
  // This server has none of it.
  if (typeof own === 'string') return { notes: [`${subject} was not checked, because this server cannot read it: ${own}`] };
  for (const heir of heirs) {
    const theirs = await backupsOn(client, name, heir.name);
    if (typeof theirs !== 'string' && [...own].every((id) => theirs.has(id)))
      return {
        notes: [`${subject} is in ${url}, which member ${quote(heir.name)} reads too. If this server shares that directory, copy it first`],
      };
  }
  return {
    obstacles: [
      `Only this server has backup repository ${quote(name)}. Copy ${url} to a share, and mount that at the same path on the other servers`,
    ],
  };
}
