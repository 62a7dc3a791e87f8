import { randomBytes } from 'node:crypto';
import { basename } from 'node:path';
import { Fault, invalid } from '@incus/base/fault.js';
import {
  constants,
  copyFile,
  type FileHandle,
  lstat,
  mkdir,
  open,
  opendir,
  readdir,
  readlink,
  rename,
  type Stats,
  unlink,
} from '../../host/lanes/files.js';
import { isLaneFault } from '../../host/lanes/lane.js';
import { overwritePlainFile, readPlainFile } from '../../host/lanes/plain-files.js';

/** The same number on every architecture we run on; Node has no name for it. */
const O_PATH = 0o10000000;
const DIRECTORY = O_PATH | constants.O_DIRECTORY | constants.O_NOFOLLOW;
/** As the kernel's own limit for one path. */
const LINKS_MAX = 40;

export interface NewFile {
  readonly uid: number;
  readonly gid: number;
  /** Permission bits. */
  readonly mode: number;
}

/** Directory and last component of a path, after all links on the way were followed. */
interface Place {
  readonly directory: FileHandle;
  readonly name: string;
}

/** The end of a walk, and what has its name there. */
interface Found extends Place {
  readonly stats: Stats | undefined;
}

/**
 * Files below a directory whose content is hostile, such as the root file system of a container. Absolute links start at
 * that directory and `..` ends there, as they would for a process inside, so nothing leads out.
 *
 * Node has no openat(2). Every step is therefore one component below an open directory, through
 * `/proc/self/fd/N/COMPONENT` and with O_NOFOLLOW; links are read and walked here. A concurrent change can make
 * a walk fail, but not escape. For trees of running containers use the driver's `openFiles` all the same: only inside does
 * what is mounted there appear.
 */
export class ConfinedTree {
  private constructor(private readonly root: FileHandle) {}

  /** @throws Fault `internal` when the path is not a directory, or is a link to one */
  static async open(path: string): Promise<ConfinedTree> {
    try {
      return new ConfinedTree(await open(path, DIRECTORY));
    } catch (cause) {
      if (isLaneFault(cause)) throw cause;
      throw new Fault('internal', `Failed to open the directory ${basename(path)}`, { path }, { cause });
    }
  }

  /** Runs `work` with the tree and closes it again. */
  static async use<T>(path: string, work: (tree: ConfinedTree) => Promise<T>): Promise<T> {
    const tree = await ConfinedTree.open(path);
    try {
      return await work(tree);
    } finally {
      await tree.close();
    }
  }

  /** As {@link readFile} in a tree of its own. It mostly takes one call. */
  static async readOne(root: string, path: string, bytesMax: number): Promise<Buffer | undefined> {
    return (await readPlainFile(root, path, bytesMax)) ?? ConfinedTree.use(root, (tree) => tree.readFile(path, bytesMax));
  }

  /** As {@link writeFile} in a tree of its own. It mostly takes one call. */
  static async writeOne(root: string, path: string, content: string, created: NewFile): Promise<void> {
    if (!(await overwritePlainFile(root, path, content))) await ConfinedTree.use(root, (tree) => tree.writeFile(path, content, created));
  }

  async close(): Promise<void> {
    await this.root.close();
  }

  /** Undefined when nothing has this name. Links are followed. */
  async stat(path: string): Promise<Stats | undefined> {
    return this.at(path, undefined, async (place) => place?.stats);
  }

  /** @throws Fault `invalid` when it is no regular file or larger than `bytesMax` */
  async readFile(path: string, bytesMax: number): Promise<Buffer | undefined> {
    return this.at(path, undefined, async (place) => {
      const found = place?.stats;
      if (place === undefined || found === undefined) return undefined;
      if (!found.isFile()) throw invalid(`Not a regular file: ${path}`);
      // O_NONBLOCK: it may have become a fifo since.
      const file = await open(inside(place), constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
      try {
        const { buffer, bytesRead } = await file.read(
          Buffer.alloc(Math.min(found.size, bytesMax) + 1),
          0,
          Math.min(found.size, bytesMax) + 1,
          0,
        );
        if (bytesRead > bytesMax) throw invalid(`Too large: ${path}`);
        return buffer.subarray(0, bytesRead);
      } finally {
        await file.close();
      }
    });
  }

  /**
   * Writes a whole file. One that exists keeps owner and mode (and its other names); a new one gets those of `created`,
   * and missing directories on the way belong to root with mode 0755.
   *
   * @throws Fault `invalid` when something other than a regular file has that path
   */
  async writeFile(path: string, content: string, created: NewFile): Promise<void> {
    await this.at(path, created, async (place) => {
      if (place === undefined) throw invalid(`Cannot create ${path}`);
      const found = place.stats;
      if (found === undefined) return await createFile(place, content, created);
      if (!found.isFile()) throw invalid(`Not a regular file: ${path}`);
      const file = await open(inside(place), constants.O_WRONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
      try {
        // In this order a full disk does not leave the file empty.
        await file.writeFile(content);
        await file.truncate(Buffer.byteLength(content));
      } finally {
        await file.close();
      }
    });
  }

  /** Creates a directory and those on the way to it, for root with mode 0755. Leaves whatever has that path already. */
  async makeDirectory(path: string): Promise<void> {
    if (componentsOf(path).length === 0) return;
    await this.at(path, { uid: 0, gid: 0, mode: 0o755 }, async (place) => {
      if (place !== undefined && place.stats === undefined) await makeDirectory(place);
    });
  }

  /** The sorted entries of the directory, without subdirectories. */
  async fileNames(): Promise<string[]> {
    const entries = await readdir(this.root.path, { withFileTypes: true });
    return entries
      .filter((entry) => !entry.isDirectory())
      .map((entry) => entry.name)
      .sort();
  }

  /**
   * Puts a file into the directory itself, in place of what has its name: complete, or not at all.
   * @throws Fault `invalid` for a name that is a path
   */
  async putFile(name: string, content: string | Uint8Array, created: NewFile): Promise<void> {
    await createFile(this.placeOf(name), content, created);
  }

  /** As {@link putFile}, with what a file of the host holds. The kernel copies it, or shares it where the file system can. */
  async putCopy(name: string, source: string, created: NewFile): Promise<void> {
    await createFile(this.placeOf(name), { source }, created);
  }

  /** Undefined is what {@link readFile} then gives. @throws Fault `invalid` for a name that is a path */
  async removeFile(name: string): Promise<void> {
    await unlink(inside(this.placeOf(name)));
  }

  /** Removes the regular files with matching names from a directory, if there is one. */
  async removeMatching(path: string, names: RegExp): Promise<void> {
    await this.at(path, undefined, async (place) => {
      if (place?.stats?.isDirectory() !== true) return;
      await ConfinedTree.use(inside(place), async (directory) => {
        for await (const entry of await opendir(directory.root.path))
          if (entry.isFile() && names.test(entry.name)) await directory.removeFile(entry.name);
      });
    });
  }

  private placeOf(name: string): Place {
    if (name === '' || name === '.' || name === '..' || /[/\0]/.test(name))
      throw invalid(`Not the name of a file: ${JSON.stringify(name)}`);
    return { directory: this.root, name };
  }

  /** Runs `work` with the place of the path; with undefined when a directory on the way is missing and not to be made. */
  private async at<T>(path: string, make: NewFile | undefined, work: (place: Found | undefined) => Promise<T>): Promise<T> {
    const walk = new Walk(this.root, make !== undefined);
    try {
      return await work(await walk.to(path));
    } finally {
      await walk.close();
    }
  }
}

const inside = (place: Place): string => `${place.directory.path}/${place.name}`;

async function lstatIn(place: Place): Promise<Stats | undefined> {
  try {
    return await lstat(inside(place));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}

/** The file gets its name when it is complete, so it is never seen half-written or with the wrong owner. */
async function createFile(place: Place, content: string | Uint8Array | { readonly source: string }, created: NewFile): Promise<void> {
  const aside: Place = { directory: place.directory, name: `.incus-${randomBytes(6).toString('hex')}` };
  const file = await open(inside(aside), constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL | constants.O_NOFOLLOW, 0o600);
  try {
    // Writes to the open file, even if its path has been replaced.
    if (typeof content === 'object' && 'source' in content) await copyFile(content.source, file.path, constants.COPYFILE_FICLONE);
    else await file.writeFile(content);
    // Without root (fake drivers), files belong to the user who runs the daemon.
    if (process.getuid?.() === 0) await file.chown(created.uid, created.gid);
    await file.chmod(created.mode);
    await rename(inside(aside), inside(place));
  } catch (error) {
    await unlink(inside(aside));
    throw error;
  } finally {
    await file.close();
  }
}

/** One walk from the root. Keeps every directory on the way open: `..` goes back to where the walk came from. */
class Walk {
  private readonly stack: FileHandle[] = [];
  private links = 0;

  constructor(
    private readonly root: FileHandle,
    private readonly makesDirectories: boolean,
  ) {}

  async close(): Promise<void> {
    for (const handle of this.stack) await handle.close();
  }

  async to(path: string): Promise<Found | undefined> {
    const pending = componentsOf(path).reverse();
    for (let name = pending.pop(); name !== undefined; name = pending.pop()) {
      if (name === '..') {
        await this.stack.pop()?.close();
        continue;
      }
      const place: Place = { directory: this.top, name };
      const found = await lstatIn(place);
      if (found?.isSymbolicLink() === true) {
        pending.push(...(await this.follow(place)).reverse());
        continue;
      }
      if (pending.length === 0) return { ...place, stats: found };
      if (!(await this.enter(place, found, path))) return undefined;
    }
    throw invalid(`Not a file: ${path}`);
  }

  private get top(): FileHandle {
    return this.stack.at(-1) ?? this.root;
  }

  private async follow(place: Place): Promise<string[]> {
    if (++this.links > LINKS_MAX) throw invalid('Too many levels of symbolic links');
    const target = await readlink(inside(place));
    if (target.startsWith('/')) {
      for (let handle = this.stack.pop(); handle !== undefined; handle = this.stack.pop()) await handle.close();
    }
    return componentsOf(target);
  }

  /** False: there is no such directory. */
  private async enter(place: Place, found: Stats | undefined, path: string): Promise<boolean> {
    if (found === undefined) {
      if (!this.makesDirectories) return false;
      await makeDirectory(place);
    } else if (!found.isDirectory()) {
      throw invalid(`Not a directory on the way to ${path}`);
    }
    this.stack.push(await open(inside(place), DIRECTORY));
    return true;
  }
}

/** Another walk may make it at the same time. */
async function makeDirectory(place: Place): Promise<void> {
  await mkdir(inside(place), { mode: 0o755 }).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'EEXIST') throw error;
  });
  const made = await open(inside(place), constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
  try {
    // The umask may have taken something.
    await made.chmod(0o755);
  } finally {
    await made.close();
  }
}

const componentsOf = (path: string): string[] => path.split('/').filter((part) => part !== '' && part !== '.');
