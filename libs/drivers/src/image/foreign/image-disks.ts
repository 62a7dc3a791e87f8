import type { ImageArchives } from '../packing/image-unpack.js';
import { normalName, PACKED_DISK } from '../archive/archive-policy.js';
import { openArchive } from '../archive/archive-stream.js';
import { checkDisk } from '../disks/disk-check.js';
import { detectDiskFormat } from '../disks/disk-format.js';
import { contentOf } from './disk-archive.js';
import { furtherDisksOf } from './further-disks.js';
import { Staging, type StagingOptions } from './staging.js';
import { TarReader } from '../archive/tar-reader.js';

/**
 * Checks that the disks of a VM image are whole: a hash does not show that the file was cut short before it was published.
 * @param options For the disk of a unified image, which is unpacked within the project's limit. @throws Fault `invalid`
 */
export async function checkImageDisks(image: ImageArchives, options: StagingOptions): Promise<void> {
  const file = image.rootfsPath ?? (await extractDisk(image.metadataPath, new Staging(options)));
  if (file !== undefined && (await detectDiskFormat(file)) !== undefined) await checkDisk(file, options.signal);
  await furtherDisksOf(image);
}

async function extractDisk(unified: string, staging: Staging): Promise<string | undefined> {
  const archive = await openArchive(unified);
  try {
    const reader = new TarReader(archive.tar);
    for (let entry = await reader.next(); entry !== undefined; entry = await reader.next()) {
      if (normalName(entry.name) !== PACKED_DISK) continue;
      return await staging.save(contentOf(reader, entry), () => undefined);
    }
    return undefined;
  } finally {
    archive.close();
  }
}
