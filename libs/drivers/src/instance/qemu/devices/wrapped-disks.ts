import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { formatOfHostFile } from '../../../image/disks/disk-format.js';
import type { DiskSpec } from '../../spec/disk.js';
import { stat } from '../../../host/lanes/files.js';
import { ifPresent } from '../../../host/files/if-present.js';

/**
 * Refuses a file of the host in qcow2 or a similar format: the guest would see its bytes, and destroy it with the first write.
 * QEMU always opens disks as raw, because a guest can write a header that names any file of the host as its backing file.
 * Block devices are not examined.
 * @throws Fault `invalid`
 */
export async function refuseWrappedFile(device: string, path: string, options?: { readonly withFooter: boolean }): Promise<void> {
  const format = (await ifPresent(stat(path)))?.isFile() === true ? await formatOfHostFile(path, options) : undefined;
  if (format === undefined) return;
  throw invalid(
    `Disk ${quote(device)} cannot use ${quote(path)}: it is a ${format} file, and only raw files can be attached. Convert it with "incus storage volume import POOL FILE NAME", and attach that volume. If it is a raw disk whose guest wrote this header, attach it as a loop device`,
  );
}

/**
 * As {@link refuseWrappedFile}, for disks that are configured already. Volumes of pools are always raw, whatever their guests wrote,
 * and a fixed VHD works as a raw disk.
 */
export async function refuseWrappedDisks(disks: readonly DiskSpec[]): Promise<void> {
  for (const { device, source, isOwn, isVolume } of disks)
    if ('path' in source && isOwn !== true && isVolume !== true) await refuseWrappedFile(device, source.path, { withFooter: false });
}
