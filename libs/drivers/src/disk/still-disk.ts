import type { DiskView } from './disk-view.js';
import { openFileView } from './file-view.js';

/** Reads a disk that nothing writes to, such as that of a snapshot. */
export async function withStillDisk<T>(path: string, work: (disk: DiskView) => Promise<T>): Promise<T> {
  const disk = await openFileView(path);
  try {
    return await work(disk);
  } finally {
    await disk.close();
  }
}
