import { ifPresent } from '../../host/files/if-present.js';
import type { Ownership } from '../spec/made-source.js';
import { constants, type FileHandle, mkdir, open } from '../../host/lanes/files.js';

/** Directories in a volume that a running container may change at the same time. They are used through descriptors, and no link is followed. */

const DIRECTORY = constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW;

/** The path of an entry of an open directory, wherever that is by now. */
export const entryOf = (directory: FileHandle, name: string): string => `${directory.path}/${name}`;

export const openDirectory = (path: string): Promise<FileHandle> => open(path, DIRECTORY);

/** Opens `path` below `volume`, and creates the directories that are missing. The caller closes it. */
export async function openCreating(volume: string, path: string, ownership: Ownership): Promise<FileHandle> {
  let directory = await open(volume, constants.O_RDONLY | constants.O_DIRECTORY);
  for (const name of path.split('/').filter((step) => step !== '' && step !== '.')) {
    const parent = directory;
    try {
      if (name === '..') throw new Error(`Path "${path}" must not contain ".."`);
      directory = (await ifPresent(openDirectory(entryOf(parent, name)))) ?? (await created(entryOf(parent, name), ownership));
    } finally {
      await parent.close();
    }
  }
  return directory;
}

/** Whether `volume` or a directory on the way to `path` is missing. False if a link or a file comes first. */
export async function lacksDirectory(volume: string, path: string): Promise<boolean> {
  try {
    let directory = await open(volume, constants.O_RDONLY | constants.O_DIRECTORY);
    for (const name of path.split('/').filter((step) => step !== '')) {
      const parent = directory;
      try {
        directory = await openDirectory(entryOf(parent, name));
      } finally {
        await parent.close();
      }
    }
    await directory.close();
    return false;
  } catch (error) {
    const { code = '' } = error as NodeJS.ErrnoException;
    if (!['ENOENT', 'ENOTDIR', 'ELOOP'].includes(code)) throw error;
    return code === 'ENOENT';
  }
}

async function created(path: string, ownership: Ownership): Promise<FileHandle> {
  // Two containers that share the volume may start together.
  await mkdir(path, { mode: 0o700, recursive: true });
  const directory = await openDirectory(path);
  try {
    await setOwnership(directory, ownership);
    return directory;
  } catch (error) {
    await directory.close();
    throw error;
  }
}

export async function setOwnership(directory: FileHandle, { uid, gid, mode }: Ownership): Promise<void> {
  await directory.chown(uid, gid);
  await directory.chmod(mode & 0o7777);
}

/** The ownership of an existing directory, with what was chosen instead. */
export const overridden = ({ uid, gid, mode }: Ownership, chosen: Partial<Ownership>): Ownership => ({ uid, gid, mode, ...chosen });
