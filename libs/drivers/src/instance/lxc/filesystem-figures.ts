import { dirname } from 'node:path';
import { memoized } from '@incus/base/memoized.js';
import { statfs } from '../../host/lanes/files.js';
import { mountOf, mountTable } from '../../host/lanes/mount-table.js';
import { orLate } from '../../host/lanes/unless-late.js';
import type { InstanceFigures, MeasuredInstance } from '../capabilities/measuring.js';

type Filesystem = InstanceFigures['filesystems'][number];
type Space = Awaited<ReturnType<typeof statfs>> | 'late' | undefined;

/** The file system was unmounted, removed or disconnected, so there is nothing to report. */
const GONE = new Set(['ENOENT', 'ENOTDIR', 'EACCES', 'ESTALE', 'ENOTCONN']);

/** One measurement of the file systems of containers. It asks once for each path, and waits for no disk that is late. */
export class FilesystemFigures {
  private readonly spaceAt = memoized((path: string): Promise<Space> => orLate(path, statfs).catch(asGone));
  private readonly mountPoints = new Set(mountTable().map(({ mountPoint }) => mountPoint));
  private readonly mountOf = memoized(mountOf);

  async of({ filesystems }: Pick<MeasuredInstance, 'filesystems'>): Promise<Pick<InstanceFigures, 'filesystems' | 'silentMounts'>> {
    const found = await Promise.all(filesystems.map(({ source, mountpoint }) => this.measure(source, mountpoint)));
    return {
      filesystems: found.filter((one) => typeof one === 'object'),
      silentMounts: filesystems.filter((_, index) => found[index] === 'late').map(({ mountpoint }) => mountpoint),
    };
  }

  /** The root file system counts only where it has a size of its own: otherwise its figures would be the whole pool's. */
  private async measure(source: string, mountpoint: string): Promise<Filesystem | 'late' | undefined> {
    const mount = this.mountOf(this.mountPoints.has(source) ? source : dirname(source));
    // btrfs gives the figures of the whole pool for a subvolume, also for one with a quota.
    if (mountpoint === '/' && mount?.type === 'btrfs' && mount.mountPoint !== source) return undefined;
    const own = await this.spaceAt(source);
    if (typeof own !== 'object') return own;
    if (mountpoint === '/') {
      const around = await this.spaceAt(dirname(source));
      if (typeof around !== 'object') return around;
      // What is free may have changed between the two.
      if (own.type === around.type && own.blocks === around.blocks) return undefined;
    }
    return {
      device: mount?.source ?? '',
      type: mount?.type ?? '',
      mountpoint,
      sizeBytes: own.blocks * own.bsize,
      freeBytes: own.bfree * own.bsize,
      availableBytes: own.bavail * own.bsize,
    };
  }
}

function asGone(error: NodeJS.ErrnoException): undefined {
  if (!GONE.has(error.code ?? '')) throw error;
  return undefined;
}
