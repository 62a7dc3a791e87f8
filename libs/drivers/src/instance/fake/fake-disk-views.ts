import { openFileView } from '../../disk/file-view.js';
import type { DiskViewAccess } from '../capabilities/disk-views.js';

/** Fake guests write nothing, so their disks are read directly. Their changes are never known. */
export const fakeDiskViews = (): DiskViewAccess => ({
  async open(_spec, disks) {
    const views = await Promise.all(disks.map(({ path }) => openFileView(path)));
    return { views, close: async () => void (await Promise.all(views.map((view) => view.close()))) };
  },
  removeBitmaps: async () => undefined,
  flushGuest: async () => undefined,
});
