import { once } from 'node:events';
import { posix } from 'node:path';
import { PassThrough, type Readable } from 'node:stream';
import { Fault, invalid, notFound, notImplemented } from '@incus/base/fault.js';
import type { BackupDirectory, BackupEntry, RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { because } from '@incus/base/refusal.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { DISK_FILE } from '@incus/drivers/disk/disk-file.js';
import { listEntries } from '@incus/drivers/restic/list-entries.js';
import { dump, findEntry, requireDirectories, type SnapshotEntry } from '@incus/drivers/restic/restore-volume.js';
import { VOLUME_NAME } from '@incus/drivers/restic/volume-stage.js';
import type { Caller } from '../../../core/access/caller.js';
import { clock } from '../../../core/clock.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import type { ResticRunner } from '../core/restic-runner.js';
import { mountsPart, pathInPart } from '../core/host-data.js';
import { describedInstance, partOf } from './backup-reading.js';

export interface PulledFile {
  /** It ends with an error if restic fails, so that no client takes a part for the whole. */
  readonly body: Readable;
  /** Undefined for a directory, which is a tar archive. */
  readonly size: number | undefined;
}

export interface Location {
  readonly backup: RepositoryBackup;
  /** As the client means it. */
  readonly inner: string;
  /** As restic has it in that backup. */
  readonly whole: string;
  /** From the top of that backup's container or volume. */
  readonly inBackup: string;
  /** The disk that has led from a container into a different backup. */
  readonly disk?: ConfigMap;
}

/** A client that reads nothing for so long is cut off. */
const STALLED_MS = 120_000;

const ENTRIES_MAX = 10_000;
const ENTRY_TYPES: Readonly<Record<string, BackupEntry['type']>> = { file: 'file', dir: 'directory', symlink: 'symlink' };

/** @param path As the container or the user of the volume sees it. @returns That path in its shortest form, and as restic has it. */
function pathsOf({ type }: RepositoryBackup, path: string): { readonly inner: string; readonly whole: string } {
  if (path === '' || path.includes('\0')) throw invalid('Missing or invalid path');
  if (type === 'bucket') throw invalid('The backup of a bucket has no single files. Restore it under a new name');
  const inner = posix.resolve('/', path);
  if (type === 'virtual-machine' && inner !== `/${DISK_FILE}`) throw notImplemented('single files from the backup of a disk');
  return { inner, whole: posix.resolve(`/${VOLUME_NAME}`, type === 'container' ? 'rootfs' : '.', `.${inner}`) };
}

/** A path at or below a disk of a container leads into the backup of that disk's volume, if the set has it. */
export async function locate(restics: ResticRunner, found: FoundBackup, path: string, caller: Caller): Promise<Location> {
  const { backup } = found;
  const { inner, whole } = pathsOf(backup, path);
  const { volumes = [], left_out: leftOut = [] } = backup;
  const own = { backup, inner, whole, inBackup: inner };
  if (backup.type !== 'container' || volumes.length + leftOut.length === 0 || inner === '/') return own;
  const { config } = await restics.query(caller, () => describedInstance(found, caller.signal));
  const [mount] = Object.values(config.container.expandedDevices)
    .filter((device) => device['type'] === 'disk' && device['path'])
    .map((disk) => ({ disk, at: posix.resolve('/', disk['path'] ?? '') }))
    .filter(({ at }) => `${inner}/`.startsWith(`${at}/`))
    .sort((a, b) => b.at.length - a.at.length);
  if (mount === undefined) return own;
  const { disk } = mount;
  const volume = volumes.find((one) => mountsPart(disk, one));
  if (volume === undefined) {
    const { pool, source = '' } = disk;
    const name = pool ? `${pool}/${source.split('/')[0]}` : source;
    if (leftOut.includes(name)) throw notInBackup(found, inner, name);
    return own;
  }
  if (volume.backup === '') throw notFound(`${quote(inner)} is in volume ${quote(volume.name)}, whose backup is gone or damaged`);
  const part = partOf(found, volume).backup;
  const inPart = pathsOf(part, posix.join('/', pathInPart(disk, volume), inner.slice(mount.at.length)));
  return { backup: part, inner, whole: inPart.whole, inBackup: inPart.inner, disk };
}

/** Without this, the empty mount point would look like an empty disk. @param source As in `left_out`. */
function notInBackup({ reachable }: FoundBackup, path: string, source: string): Fault {
  const hasOwn = reachable.some(({ type, pool, name }) => type === 'custom' && `${pool}/${name}` === source);
  const label = hasOwn
    ? `Take it from a backup of the volume ${source}`
    : 'To include it in later backups, set source.backup=true on its disk';
  return notFound(
    `The backup has no ${quote(path)}: that is in ${quote(source)}, which it does not hold`,
    because('not-found', 'path', { label }),
  );
}

const missing = (path: string): Fault => notFound(`The backup has no ${quote(path)}. Symbolic links in the path are not followed`);

export async function listDirectory(restics: ResticRunner, found: FoundBackup, path: string, caller: Caller): Promise<BackupDirectory> {
  const { restic } = found;
  const { backup, inner, whole } = await locate(restics, found, path, caller);
  const listing = await restics.query(caller, () => listEntries(restic, backup.id, whole, ENTRIES_MAX + 1, caller.signal));
  if (listing === undefined) throw missing(inner);
  if (listing.type !== 'dir') throw invalid(`${quote(inner)} is not a directory`);
  const entries = listing.entries
    .slice(0, ENTRIES_MAX)
    .map(({ name, type, size, mtime }): BackupEntry => ({ name, type: ENTRY_TYPES[type] ?? 'special', size, modified_at: mtime }));
  return { entries, truncated: listing.entries.length > ENTRIES_MAX };
}

/** @throws Fault `not-found` */
export async function entryAt(restics: ResticRunner, { restic }: FoundBackup, at: Location, caller: Caller): Promise<SnapshotEntry> {
  const entry = await restics.query(caller, () => findEntry(restic, at.backup.id, at.whole, caller.signal));
  if (entry === undefined) throw missing(at.inner);
  return entry;
}

export async function pullFile(restics: ResticRunner, found: FoundBackup, path: string, caller: Caller): Promise<PulledFile> {
  const { signal } = caller;
  const { restic } = found;
  const at = await locate(restics, found, path, caller);
  const { backup, inner, whole } = at;
  const entry = await entryAt(restics, found, at, caller);
  if (entry.type !== 'file' && entry.type !== 'dir')
    throw invalid(`${quote(inner)} is ${entry.type === 'symlink' ? 'a symbolic link' : 'a special file'}. Pull its directory instead`);
  if (entry.type === 'dir') await restics.transfer(caller, signal, () => requireDirectories(restic, backup.id, whole, signal));
  return { body: contentAt(restics, found, at, caller), size: entry.type === 'file' ? entry.size : undefined };
}

/** See {@link PulledFile.body}. */
export function contentAt(restics: ResticRunner, { restic }: FoundBackup, { backup, whole }: Location, caller: Caller): Readable {
  const body = new PassThrough();
  const gone = new AbortController();
  body.once('close', () => gone.abort(new Fault('unavailable', 'The client has gone')));
  const output = async (stdout: Readable): Promise<void> => {
    for await (const chunk of stdout.iterator({ destroyOnReturn: false })) {
      if (body.write(chunk)) continue;
      const stalled = clock.after(STALLED_MS, () => body.destroy());
      await once(body, 'drain', { signal: gone.signal }).finally(() => clearTimeout(stalled));
    }
  };
  restics
    .transfer(caller, gone.signal, () => dump(restic, backup.id, whole, { signal: gone.signal, output }))
    .then(
      () => body.end(),
      (error: Error) => body.destroy(error),
    );
  return body;
}
