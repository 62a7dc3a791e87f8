import { once } from 'node:events';
import { posix } from 'node:path';
import { PassThrough, type Readable } from 'node:stream';
import { Fault, invalid, notFound, notImplemented } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { DISK_FILE } from '@incus/drivers/disk/disk-file.js';
import { dump, findEntry, requireDirectories } from '@incus/drivers/restic/restore-volume.js';
import { VOLUME_NAME } from '@incus/drivers/restic/volume-stage.js';
import type { Caller } from '../../access/caller.js';
import { clock } from '../../clock.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import type { ResticRunner } from '../core/restic-runner.js';

export interface PulledFile {
  /** It ends with an error if restic fails, so that no client takes a part for the whole. */
  readonly body: Readable;
  /** Undefined for a directory, which is a tar archive. */
  readonly size: number | undefined;
}

/** A client that reads nothing for so long is cut off. */
const STALLED_MS = 120_000;

/** @param path As the container or the user of the volume sees it. */
export async function pullFile(restics: ResticRunner, { restic, backup }: FoundBackup, path: string, caller: Caller): Promise<PulledFile> {
  const { signal } = caller;
  if (path === '' || path.includes('\0')) throw invalid('Missing or invalid path');
  if (backup.type === 'bucket') throw invalid('The backup of a bucket has no single files. Restore it under a new name');
  const inner = posix.resolve('/', path);
  if (backup.type === 'virtual-machine' && inner !== `/${DISK_FILE}`) throw notImplemented('single files from the backup of a disk');
  const whole = posix.resolve(`/${VOLUME_NAME}`, backup.type === 'container' ? 'rootfs' : '.', `.${inner}`);
  const entry = await restics.query(caller, () => findEntry(restic, backup.id, whole, signal));
  if (entry === undefined) throw notFound(`The backup has no ${quote(inner)}. Symbolic links in the path are not followed`);
  if (entry.type !== 'file' && entry.type !== 'dir')
    throw invalid(`${quote(inner)} is ${entry.type === 'symlink' ? 'a symbolic link' : 'a special file'}. Pull its directory instead`);
  if (entry.type === 'dir') await restics.transfer(caller, signal, () => requireDirectories(restic, backup.id, whole, signal));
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
  return { body, size: entry.type === 'file' ? entry.size : undefined };
}
