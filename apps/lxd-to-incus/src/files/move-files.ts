import { existsSync, lstatSync, readdirSync, readlinkSync, realpathSync, symlinkSync } from 'node:fs';
import { join, normalize } from 'node:path';
import type { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { instanceKey } from '@incus/incusd-app/core/access/qualified-names.js';
import { takeoverDirectory } from '@incus/incusd-app/core/config/foreign-state.js';
import { namesIn, POOL_DIRECTORIES, type TakeoverJournal } from './journal.js';
import { TAKEN_OVER_PATCH } from '@incus/db/takeover/source-statements.js';
import { instanceVolumes } from '@incus/db/takeover/source-volumes.js';
import { isWithin } from '@incus/base/paths.js';

/** Entries that only the source can use, or that our daemon creates again. */
const SOURCE_OWN =
  /^(database.*|(containers|virtual-machines)(-snapshots)?|snapshots|devices|devlxd|guestapi|shmounts|security|logs|cache|run|.*\.socket(\.user)?)$/;
/** These may be links to custom volumes, which our daemon creates again from its configuration. */
const MAY_BE_VOLUMES = ['images', 'backups'];

/** What moves as a whole: images, backups, networks, certificates, and files of the operator. @param dir Ours, which may be in `from`. */
const movedNames = (from: string, dir: string): string[] =>
  namesIn(from)
    .filter((name) => !SOURCE_OWN.test(name) && !POOL_DIRECTORIES.includes(name) && !isWithin(normalize(dir), join(from, name)))
    .filter((name) => !MAY_BE_VOLUMES.includes(name) || !leadsToVolume(join(from, name)));

const leadsToVolume = (path: string): boolean => lstatSync(path).isSymbolicLink() && readlinkSync(path).includes('/storage-pools/');

/** Moves the content of our state directory aside: an empty installation, or the stock Incus that is taken over. */
export function setAside(journal: TakeoverJournal, dir: string): string {
  const aside = join(takeoverDirectory(dir), 'before');
  for (const name of namesIn(dir)) journal.rename(join(dir, name), join(aside, name));
  journal.fill();
  return aside;
}

/** A source that is started now fails with an error that names `--back`, and does not make an empty database. */
export const putUpSign = (journal: TakeoverJournal, dir: string): void =>
  journal.exchange(join(dir, 'database'), join(dir, 'database.before-takeover'), 'patch.local.sql', TAKEN_OVER_PATCH);

/** Moves the source's files by renames: nothing is copied, and each file keeps its inode. */
export function moveFiles(journal: TakeoverJournal, from: string, dir: string): void {
  for (const folder of POOL_DIRECTORIES)
    for (const name of entriesOf(join(from, folder))) journal.rename(join(from, folder, name), join(dir, folder, name));
  for (const name of movedNames(realpathSync(from), dir)) journal.rename(join(from, name), join(dir, name));
}

/** LXD 4.0 has backups of instances only, and no subdirectory for them. */
export function moveOldBackups(journal: TakeoverJournal, source: SourceDatabase, dir: string): void {
  if (source.has('storage_volumes_backups')) return;
  const backups = join(dir, 'backups');
  for (const name of entriesOf(backups)) if (name !== 'instances') journal.rename(join(backups, name), join(backups, 'instances', name));
}

const entriesOf = (folder: string): string[] => (existsSync(folder) ? readdirSync(folder) : []);

/** Where operators and tools look for instances: `containers/KEY` and so on. */
export function linkInstances(source: SourceDatabase, dir: string, nodeId: number): void {
  for (const { name, project, pool, type, snapshots } of instanceVolumes(source, nodeId)) {
    const folder = type === 1 ? 'virtual-machines' : 'containers';
    const key = instanceKey(project, name);
    link(join(dir, 'storage-pools', pool, folder, key), join(dir, folder, key));
    if (snapshots > 0) link(join(dir, 'storage-pools', pool, `${folder}-snapshots`, key), join(dir, `${folder}-snapshots`, key));
  }
}

function link(target: string, path: string): void {
  if (lstatSync(path, { throwIfNoEntry: false }) === undefined) symlinkSync(target, path);
}
