import { join } from 'node:path';
import { NOBODY } from '../../../host/programs/confinement.js';
import { lchown, readdir } from '../../../host/lanes/files.js';

/** The user and group of QEMU once it has opened its files. */
export const QEMU_USER = `${NOBODY}:${NOBODY}`;

/** Gives a directory with its files to that user. Links in it are left alone. */
export async function giveToQemu(folder: string): Promise<void> {
  await lchown(folder, NOBODY, NOBODY);
  const entries = await readdir(folder, { withFileTypes: true });
  await Promise.all(
    entries.map(async (entry) => {
      const path = join(folder, entry.name);
      if (entry.isDirectory()) await giveToQemu(path);
      else if (entry.isFile()) await lchown(path, NOBODY, NOBODY);
    }),
  );
}
