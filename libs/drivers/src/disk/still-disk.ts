import type { DiskMoment } from './disk-moment.js';
import { openFileMoment } from './file-moment.js';

/** Reads a disk that nothing writes to, such as that of a snapshot. */
export async function withStillDisk<T>(path: string, work: (disk: DiskMoment) => Promise<T>): Promise<T> {
  const disk = await openFileMoment(path);
  try {
    return await work(disk);
  } finally {
    await disk.close();
  }
}
