import { openFileMoment } from '../../disk/file-moment.js';
import type { MomentAccess } from '../capabilities/disk-moments.js';

/** Fake guests write nothing, so their disks are read directly. Their changes are never known. */
export const fakeMoments = (): MomentAccess => ({
  async open(_spec, disks) {
    const moments = await Promise.all(disks.map(({ path }) => openFileMoment(path)));
    return { moments, close: async () => void (await Promise.all(moments.map((moment) => moment.close()))) };
  },
  removeBitmaps: async () => undefined,
  flushGuest: async () => undefined,
});
