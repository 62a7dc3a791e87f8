import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { run, TRANSFER } from '../../host/programs/process.js';
import { removeSmallFolder } from '../../host/files/small-folder.js';
import { lstat, mkdir, readdir, rename, rmdir } from '../../host/lanes/files.js';
import { ifPresent } from '../../host/files/if-present.js';
import { requireNoMounts } from './foreign-objects.js';

/**
 * Removes a tree whatever is in it. Files made immutable from inside a container are made removable first.
 * @throws Fault `internal`; `conflict` when a file system is mounted in it
 */
export async function removeTree(path: string, signal?: AbortSignal): Promise<void> {
  await requireNoMounts(path);
  const options = { ...TRANSFER, ...(signal === undefined ? {} : { signal }) };
  const remove = ['rm', '--recursive', '--force', '--one-file-system', '--', path] as const;
  const first = await run([...remove], options);
  if (first.exitCode === 0) return;
  await run(['chattr', '-R', '-f', '-a', '-i', '--', path], options);
  const second = await run([...remove], options);
  if (second.exitCode !== 0) throw new Fault('internal', `Failed to remove: ${second.stderr.trim().slice(-2000)}`, { path });
}

/** How long a file system without journal keeps off the inodes of removed files, and somewhat more, in milliseconds. */
const REST_MS = 6 * 60 * 1000;
/** Inodes from one tree to the next below which they may share a stretch. A full distribution has some 25,000. */
const APART_INODES = 65_536;
const PLACES_TRIED = 4;
const PLACES_KEPT = 256;

/** Inode numbers where trees were removed lately. */
class RemovedPlaces {
  private places: { readonly inode: number; readonly removedMs: number }[] = [];

  add(inode: number, nowMs: number): void {
    this.places = [...this.places.filter((place) => nowMs - place.removedMs < REST_MS).slice(-PLACES_KEPT), { inode, removedMs: nowMs }];
  }

  distance(inode: number, nowMs: number): number {
    const recent = this.places.filter((place) => nowMs - place.removedMs < REST_MS);
    return Math.min(...recent.map((place) => Math.abs(place.inode - inode)));
  }
}

/**
 * Removes trees in the background, because removing ten thousand files takes a while. A tree is renamed
 * into this directory, which is the moment it is gone, and removed afterwards, one at a time. What a crash leaves here is
 * taken up by {@link sweep}.
 */
export class Trash {
  private queue: Promise<void> = Promise.resolve();
  private readonly stopped = new AbortController();
  private readonly removed = new RemovedPlaces();

  /**
   * @param folder Exists, on the same file system as what will be thrown away.
   * @param onProblem What could not be removed stays until the next sweep.
   */
  constructor(
    readonly folder: string,
    private readonly onProblem: (error: unknown) => void,
  ) {}

  /** The path no longer exists when this resolves. Nothing happens when it does not exist. */
  async discard(path: string): Promise<void> {
    const aside = join(this.folder, randomBytes(8).toString('hex'));
    const found = await ifPresent(lstat(path));
    if (found === undefined) return;
    try {
      await rename(path, aside);
    } catch (error) {
      // The same error says that the trash is missing.
      if ((error as NodeJS.ErrnoException).code === 'ENOENT' && (await ifPresent(lstat(path))) === undefined) return;
      throw error;
    }
    this.removed.add(found.ino, performance.now());
    this.remove(aside);
  }

  /**
   * Makes an empty directory for a new tree, away from where trees were removed lately. An ext4 without journal walks over
   * every inode freed in the last minutes for each file it makes near them: cloning ten thousand files then takes seconds
   * instead of fractions of one. The directory must be one whose directories ext4 spreads over the disk (`chattr +T`). Where
   * inode numbers mean nothing this costs a few system calls.
   */
  async makeApart(path: string): Promise<void> {
    const made: { readonly path: string; readonly distance: number }[] = [];
    do {
      const candidate = `${path}.${made.length}`;
      await mkdir(candidate, { mode: 0o700 });
      made.push({ path: candidate, distance: this.removed.distance((await lstat(candidate)).ino, performance.now()) });
    } while (made.length < PLACES_TRIED && (made.at(-1)?.distance ?? 0) < APART_INODES);
    const [best, ...others] = made.sort((a, b) => b.distance - a.distance);
    for (const other of others) await rmdir(other.path);
    if (best !== undefined) await rename(best.path, path);
  }

  /** Takes up what an earlier run of the daemon left. */
  async sweep(): Promise<void> {
    for (const name of await readdir(this.folder)) this.remove(join(this.folder, name));
  }

  /** Resolves when everything thrown away so far is gone or was given up. */
  emptied(): Promise<void> {
    return this.queue;
  }

  /** Ends the removal that runs and those that wait. The next sweep finishes them. */
  async stop(): Promise<void> {
    this.stopped.abort();
    await this.queue;
  }

  private remove(path: string): void {
    this.queue = this.queue.then(async () => {
      if (this.stopped.signal.aborted) return;
      try {
        // It was renamed to here, so nothing is mounted on it.
        if (!(await removeSmallFolder(path))) await removeTree(path, this.stopped.signal);
      } catch (error) {
        if (!this.stopped.signal.aborted) this.onProblem(error);
      }
    });
  }
}
