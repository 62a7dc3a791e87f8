import { Fault } from '@incus/base/fault.js';
import type { DiskSpec } from '../../spec/disk.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { constants, open, stat, syncPath } from '../../../host/lanes/files.js';
import { isLaneFault } from '../../../host/lanes/lane.js';

/** A disk with what the driver found out about its source. */
export interface ReadyDisk {
  readonly spec: DiskSpec;
  /** A path on the host, or a descriptor that QEMU was given. */
  readonly path: string;
  readonly isBlockDevice: boolean;
  /** The file system supports `O_DIRECT`. */
  readonly canBypassCache: boolean;
}

/** @param made The path of a generated ISO. @throws Fault naming the device */
export async function readyDisk(spec: DiskSpec, made?: string): Promise<ReadyDisk> {
  const path = made ?? ('path' in spec.source ? spec.source.path : undefined);
  if (path === undefined) throw new Fault('invalid', `Device "${spec.device}" cannot be added while the instance runs`);
  const found = await stat(path).catch((cause: NodeJS.ErrnoException) => {
    if (isLaneFault(cause)) throw cause;

    throw new Fault(
      'invalid',
      `Failed to start device "${spec.device}": ${cause.code === 'ENOENT' ? 'its source is missing' : cause.message}`,
    );
  });
  return { spec, path, isBlockDevice: found.isBlockDevice(), canBypassCache: await canBypassCache(path) };
}

/** Some file systems, such as tmpfs, refuse `O_DIRECT`. */
async function canBypassCache(path: string): Promise<boolean> {
  try {
    await (await open(path, constants.O_RDONLY | constants.O_DIRECT)).close();
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EINVAL') return false;
    throw error;
  }
}

/** As {@link syncPath}, for the disks of these devices. */
export async function flushDisks({ disks }: Pick<VmSpec, 'disks'>, devices: readonly string[]): Promise<void> {
  const paths = disks.flatMap(({ device, source }) => (devices.includes(device) && 'path' in source ? [source.path] : []));
  await Promise.all(paths.map(syncPath));
}
