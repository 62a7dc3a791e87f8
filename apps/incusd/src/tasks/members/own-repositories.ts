/** Backup repositories that would go with a retiring server. This runs on that server. */
import { lookup } from 'node:dns/promises';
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

/** @throws If the name cannot be resolved. */
export async function isOwnHost(host: string): Promise<boolean> {
  if (host === hostname().toLowerCase()) return true;
  const own = Object.values(networkInterfaces()).flatMap((entries = []) => entries.map(({ address }) => address));
  return (await lookup(host, { all: true })).some(({ address }) => own.includes(address) || address.startsWith('127.'));
}

async function judgeRemote(subject: string, url: string): Promise<Partial<Task>> {
  const unchecked = { notes: [`${subject} is at ${url}. If that is this server, copy it first`] };
  // The settings of rclone name its host, and those of ssh can have a name that DNS does not know.
  if (url.startsWith('rclone:')) return unchecked;
  const host = hostOfRepository(url);
  const isOwn = host !== '' && (await isOwnHost(host).catch(() => undefined));
  if (isOwn === undefined) return unchecked;
  return isOwn
    ? { obstacles: [`${subject} is on this server. Copy it to a different one, delete it here, and create it with the new address`] }
    : {};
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
  if (!url.startsWith('/')) return judgeRemote(subject, url);
  const own = await backupsOn(client, name, node.name);
  for (const heir of heirs) {
    const theirs = await backupsOn(client, name, heir.name);
    if (typeof theirs !== 'string' && (typeof own === 'string' || [...own].every((id) => theirs.has(id))))
      return {
        notes: [`${subject} is in ${url}, which member ${quote(heir.name)} reads too. If this server shares that directory, copy it first`],
      };
  }
  if (typeof own === 'string')
    return { obstacles: [`${subject} may be on this server, but no server reads it. Mend or delete it: ${own}`] };
  return {
    obstacles: [
      `Only this server has backup repository ${quote(name)}. Copy ${url} to a share, and mount that at the same path on the other servers`,
    ],
  };
}
