import { conflict, notFound } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { coded } from '@incus/base/standard-refusal.js';
import { repositoryAllowed } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Tx, View } from '../../store/store.js';
import { findProject } from '../projects/projects.repository.js';

/** What a verification found wrong. */
export interface RepositoryDamage {
  readonly text: string;
  /** IDs of the backups that cannot be read, or their first digits. */
  readonly backups: readonly string[];
}

export interface BackupRepositoryRecord {
  readonly id: number;
  readonly name: string;
  readonly description: string;
  readonly url: string;
  readonly config: ConfigMap;
  readonly secrets: ConfigMap;
  readonly damage: RepositoryDamage | undefined;
  /** IDs of snapshots that lack files. They are not listed, and the next prune removes them. */
  readonly incomplete?: readonly string[];
}

type Row = Omit<BackupRepositoryRecord, 'config' | 'secrets' | 'damage' | 'incomplete'> &
  Record<'config' | 'secrets' | 'damage' | 'incomplete', string>;

const recordOf = (row: Row): BackupRepositoryRecord => ({
  ...row,
  config: JSON.parse(row.config) as ConfigMap,
  secrets: JSON.parse(row.secrets) as ConfigMap,
  damage: row.damage === '' ? undefined : (JSON.parse(row.damage) as RepositoryDamage),
  incomplete: JSON.parse(row.incomplete) as string[],
});

export const listBackupRepositories = (view: View): BackupRepositoryRecord[] =>
  view.all<Row>('SELECT * FROM backup_repositories ORDER BY name').map(recordOf);

export const findBackupRepository = (view: View, name: string): BackupRepositoryRecord | undefined =>
  listBackupRepositories(view).find((repository) => repository.name === name);

/** @throws Fault `not-found` */
export function getBackupRepository(view: View, name: string): BackupRepositoryRecord {
  const found = findBackupRepository(view, name);
  if (found === undefined)
    throw notFound(
      `Backup repository ${quote(name)} not found`,
      because(
        'not-found',
        '',
        { label: 'List the backup repositories', command: 'incus backup repository list', entity_url: '/1.0/x-backup-repositories' },
        { label: 'As an administrator, add it', command: shellCommand('incus', 'backup', 'repository', 'create', name, 'DIRECTORY') },
      ),
    );
  return found;
}

/** @throws Fault `conflict` */
export function requireNewRepository(view: View, { name, url }: Pick<BackupRepositoryRecord, 'name' | 'url'>): void {
  const twin = listBackupRepositories(view).find((other) => other.name === name || other.url === url);
  if (twin !== undefined)
    throw twin.name === name
      ? conflict(`Backup repository ${quote(name)} already exists`, coded('name-taken'))
      : conflict(`Backup repository ${quote(twin.name)} has this address already`);
}

export function insertBackupRepository(tx: Tx, repository: Omit<BackupRepositoryRecord, 'id' | 'damage'>): void {
  requireNewRepository(tx, repository);
  const { name, description, url, config, secrets } = repository;
  tx.run(
    "INSERT INTO backup_repositories (id, name, description, url, config, secrets, damage) VALUES (?, ?, ?, ?, ?, ?, '')",
    ...[tx.nextId('backup_repositories'), name, description, url, JSON.stringify(config), JSON.stringify(secrets)],
  );
}

export function updateBackupRepository(tx: Tx, { id, description, config, secrets }: BackupRepositoryRecord): void {
  const sql = 'UPDATE backup_repositories SET description = ?, config = ?, secrets = ? WHERE id = ?';
  tx.run(sql, description, JSON.stringify(config), JSON.stringify(secrets), id);
}

export function setRepositoryDamage(tx: Tx, id: number, damage: RepositoryDamage | undefined): void {
  tx.run('UPDATE backup_repositories SET damage = ? WHERE id = ?', damage === undefined ? '' : JSON.stringify(damage), id);
}

export function changeIncomplete(tx: Tx, name: string, change: (ids: readonly string[]) => readonly string[]): void {
  const ids = change(findBackupRepository(tx, name)?.incomplete ?? []);
  tx.run('UPDATE backup_repositories SET incomplete = ? WHERE name = ?', JSON.stringify(ids), name);
}

export function deleteBackupRepository(tx: Tx, id: number): void {
  tx.run('DELETE FROM backup_repositories WHERE id = ?', id);
}

/** Whether a project may use the repository. One that does not exist may not. */
export function isGiven(view: View, project: string, repository: string): boolean {
  const found = findProject(view, project);
  return found !== undefined && repositoryAllowed(found.config, repository);
}
