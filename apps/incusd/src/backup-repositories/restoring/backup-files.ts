import { posix } from 'node:path';
import { PassThrough, type Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { Fault, invalid, notFound, notImplemented } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { DISK_FILE } from '@incus/drivers/disk/disk-file.js';
import { dump, findEntry } from '@incus/drivers/restic/restore-volume.js';
import { VOLUME_NAME } from '@incus/drivers/restic/volume-stage.js';
import type { FoundBackup } from '../core/backup-catalog.js';

export interface PulledFile {
  /** It ends with an error if restic fails, so that no client takes a part for the whole. */
  readonly body: Readable;
  /** Undefined for a directory, which is a tar archive. */
  readonly size: number | undefined;
  readonly name: string;
}

/** @param path As the container or the user of the volume sees it. */
export async function pullFile({ restic, backup }: FoundBackup, path: string, signal: AbortSignal): Promise<PulledFile> {
  if (path === '' || path.includes('\0')) throw invalid('Missing or invalid path');
  const inner = posix.resolve('/', path);
  if (backup.type === 'virtual-machine' && inner !== `/${DISK_FILE}`) throw notImplemented('single files from the backup of a disk');
  const whole = posix.resolve(`/${VOLUME_NAME}`, backup.type === 'container' ? 'rootfs' : '.', `.${inner}`);
  const entry = await findEntry(restic, backup.id, whole, signal);
  if (entry === undefined) throw notFound(`The backup has no ${quote(inner)}. Symbolic links in the path are not followed`);
  if (entry.type !== 'file' && entry.type !== 'dir')
    throw invalid(`${quote(inner)} is ${entry.type === 'symlink' ? 'a symbolic link' : 'a special file'}. Pull its directory instead`);
  const body = new PassThrough();
  const gone = new AbortController();
  body.once('close', () => gone.abort(new Fault('unavailable', 'The client has gone')));
  const output = (stdout: Readable): Promise<void> =>
    pipeline(stdout.iterator({ destroyOnReturn: false }), body, { end: false, signal: gone.signal });
  dump(restic, backup.id, whole, { signal: gone.signal, output }).then(
    () => body.end(),
    (error: Error) => body.destroy(error),
  );
  return { body, size: entry.type === 'file' ? entry.size : undefined, name: posix.basename(inner) };
}
