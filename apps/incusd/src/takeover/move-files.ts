import { existsSync, lstatSync, readdirSync, readlinkSync, realpathSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import type { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { instanceKey } from '../instances/core/instance-spec.js';
import { namesIn, POOL_FOLDERS, takeoverFolder, type TakeoverJournal } from './journal.js';

/** What only the source can use, or what the daemon makes again. */
const SOURCE_OWN =
  /^(database.*|(containers|virtual-machines)(-snapshots)?|snapshots|devices|devlxd|guestapi|shmounts|security|logs|cache|run|.*\.socket(\.user)?)$/;
/** As links they lead to custom volumes, and the daemon makes them again from the configuration. */
const MAY_BE_VOLUMES = ['images', 'backups'];

/** What moves as a whole: images, backups, networks, certificates, and files of the operator. @param dir Ours, which may be in `from`. */
const movedNames = (from: string, dir: string): string[] =>
  namesIn(from)
    .filter((name) => !SOURCE_OWN.test(name) && !POOL_FOLDERS.includes(name) && !isWithin(dir, join(from, name)))
    .filter((name) => !MAY_BE_VOLUMES.includes(name) || !leadsToVolume(join(from, name)));

const leadsToVolume = (path: string): boolean => lstatSync(path).isSymbolicLink() && readlinkSync(path).includes('/storage-pools/');

export const isWithin = (path: string, folder: string): boolean => join(path, '/').startsWith(join(folder, '/'));

/** Puts everything in our state directory aside: an empty installation's, or that of the stock Incus whose place we take. */
export function setAside(journal: TakeoverJournal, dir: string): string {
  const aside = join(takeoverFolder(dir), 'before');
  for (const name of namesIn(dir)) journal.rename(join(dir, name), join(aside, name));
  journal.fill();
  return aside;
}

/** LXD runs this when it starts, and fails with the name of the table that it misses. */
const SIGN = 'SELECT * FROM "This server was taken over by Incus. To restore it, run: lxd-to-incus --back";\n';

/** A source that is started now fails with an error that names `--back`, and does not make an empty database. */
export const putUpSign = (journal: TakeoverJournal, dir: string): void =>
  journal.exchange(join(dir, 'database'), join(dir, 'database.before-takeover'), 'patch.local.sql', SIGN);

/** Renames what we go on with: no file is copied, and each keeps its inode. */
export function moveFiles(journal: TakeoverJournal, from: string, dir: string): void {
  for (const folder of POOL_FOLDERS)
    for (const name of entriesOf(join(from, folder))) journal.rename(join(from, folder, name), join(dir, folder, name));
  for (const name of movedNames(realpathSync(from), dir)) journal.rename(join(from, name), join(dir, name));
}

/** LXD 4.0 has backups of instances only, and no folder for them. */
export function moveOldBackups(journal: TakeoverJournal, source: SourceDatabase, dir: string): void {
  if (source.has('storage_volumes_backups')) return;
  const backups = join(dir, 'backups');
  for (const name of entriesOf(backups)) if (name !== 'instances') journal.rename(join(backups, name), join(backups, 'instances', name));
}

const entriesOf = (folder: string): string[] => (existsSync(folder) ? readdirSync(folder) : []);

interface LinkedInstance {
  readonly name: string;
  readonly project: string;
  readonly pool: string;
  readonly type: number;
  readonly snapshots: number;
}

const INSTANCES = `SELECT i.name, p.name AS project, s.name AS pool, i.type,
  (SELECT COUNT(*) FROM instances_snapshots x WHERE x.instance_id = i.id) AS snapshots
  FROM instances i JOIN projects p ON p.id = i.project_id
  JOIN storage_volumes v ON v.name = i.name AND v.project_id = i.project_id AND v.type IN (0, 3) AND v.node_id = i.node_id
  JOIN storage_pools s ON s.id = v.storage_pool_id WHERE i.node_id = ?`;

/** Where operators and tools look for instances: `containers/KEY` and so on. */
export function linkInstances(source: SourceDatabase, dir: string, nodeId: number): void {
  for (const { name, project, pool, type, snapshots } of source.all<LinkedInstance>(INSTANCES, nodeId)) {
    const folder = type === 1 ? 'virtual-machines' : 'containers';
    const key = instanceKey(project, name);
    link(join(dir, 'storage-pools', pool, folder, key), join(dir, folder, key));
    if (snapshots > 0) link(join(dir, 'storage-pools', pool, `${folder}-snapshots`, key), join(dir, `${folder}-snapshots`, key));
  }
}

function link(target: string, path: string): void {
  if (lstatSync(path, { throwIfNoEntry: false }) === undefined) symlinkSync(target, path);
}
