import { dirname, join } from 'node:path';
import { chmod, lstat, mkdir } from '@incus/drivers/host/lanes/files.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import type { Paths } from './settings.js';

/** Directories below INCUS_DIR with their modes, as operators and upstream's tests expect them. */
export async function createStateTree(paths: Paths): Promise<void> {
  await createSystemDirectories(paths);
  await createOtherDirectories(paths);
}

/** Operators often give these a disk of their own. */
export async function createOtherDirectories(paths: Paths): Promise<void> {
  await Promise.all([join(paths.dir, 'backups'), paths.cache, paths.images, paths.logs].map((folder) => create(folder, 0o700)));
}

export async function createSystemDirectories(paths: Paths): Promise<void> {
  const folders: readonly (readonly [string, number])[] = [
    [paths.dir, 0o711],
    [paths.containers, 0o711],
    [join(paths.dir, 'containers-snapshots'), 0o700],
    [join(paths.dir, 'database'), 0o700],
    [dirname(paths.database), 0o750],
    [paths.devices, 0o711],
    [join(paths.dir, 'disks'), 0o700],
    [join(paths.dir, 'guestapi'), 0o755],
    [paths.networks, 0o711],
    [paths.run, 0o711],
    [join(paths.dir, 'security'), 0o700],
    [join(paths.dir, 'shmounts'), 0o711],
    [paths.storagePools, 0o711],
    [join(paths.dir, 'virtual-machines'), 0o711],
    [join(paths.dir, 'virtual-machines-snapshots'), 0o700],
  ];
  for (const [folder, mode] of folders) await create(folder, mode);
}

async function create(folder: string, mode: number): Promise<void> {
  // A link leads to a custom volume (`storage.backups_volume`, `storage.images_volume`) that is mounted later.
  if ((await ifPresent(lstat(folder)))?.isSymbolicLink()) return;
  await mkdir(folder, { recursive: true });
  await chmod(folder, mode);
}
