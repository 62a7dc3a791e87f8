import { dirname, join } from 'node:path';
import { chmod, lstat, mkdir } from '@incus/drivers/host/lanes/files.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import type { Paths } from './settings.js';

/** Directories below INCUS_DIR with their modes, as operators and upstream's tests expect them. */
export async function createStateTree(paths: Paths): Promise<void> {
  const folders: readonly (readonly [string, number])[] = [
    [paths.dir, 0o711],
    [join(paths.dir, 'backups'), 0o700],
    [paths.cache, 0o700],
    [paths.containers, 0o711],
    [join(paths.dir, 'containers-snapshots'), 0o700],
    [join(paths.dir, 'database'), 0o700],
    [dirname(paths.database), 0o750],
    [paths.devices, 0o711],
    [join(paths.dir, 'disks'), 0o700],
    [join(paths.dir, 'guestapi'), 0o755],
    [paths.images, 0o700],
    [paths.logs, 0o700],
    [paths.networks, 0o711],
    [paths.run, 0o711],
    [join(paths.dir, 'security'), 0o700],
    [join(paths.dir, 'shmounts'), 0o711],
    [paths.storagePools, 0o711],
    [join(paths.dir, 'virtual-machines'), 0o711],
    [join(paths.dir, 'virtual-machines-snapshots'), 0o700],
  ];
  for (const [folder, mode] of folders) {
    const found = await ifPresent(lstat(folder));
    // A link leads to a custom volume (`storage.backups_volume`, `storage.images_volume`) that is mounted later.
    if (found?.isSymbolicLink()) continue;
    // Even a change that changes nothing waits for a stalled disk, and the logs may have their own.
    if (found?.isDirectory() && (found.mode & 0o7777) === mode) continue;
    await mkdir(folder, { recursive: true });
    await chmod(folder, mode);
  }
}
