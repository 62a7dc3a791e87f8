import { join } from 'node:path';
import type { ImageArchives } from './archive.js';
import { normalName, PACKED_DISK } from './archive-policy.js';
import { openArchive } from './archive-stream.js';
import { checkDisk } from './disk-check.js';
import { detectDiskFormat } from './disk-format.js';
import { contentOf } from './foreign/disk-archive.js';
import { furtherDisksOf } from './foreign/further-disks.js';
import { writeSparse } from './sparse-file.js';
import { TarReader } from './tar-reader.js';

/**
 * Checks that the disks of a VM image are whole: a hash does not show that the file was cut short before it was published.
 * @param scratch An empty directory, for the disk of a unified image. @throws Fault `invalid`
 */
export async function checkImageDisks(image: ImageArchives, scratch: string): Promise<void> {
  const file = image.rootfsPath ?? (await extractDisk(image.metadataPath, join(scratch, PACKED_DISK)));
  if (file !== undefined && (await detectDiskFormat(file)) !== undefined) await checkDisk(file);
  await furtherDisksOf(image);
}

async function extractDisk(unified: string, target: string): Promise<string | undefined> {
  const archive = await openArchive(unified);
  try {
    const reader = new TarReader(archive.tar);
    for (let entry = await reader.next(); entry !== undefined; entry = await reader.next()) {
      if (normalName(entry.name) !== PACKED_DISK) continue;
      await writeSparse(target, contentOf(reader, entry));
      return target;
    }
    return undefined;
  } finally {
    archive.close();
  }
}
