import * as node from 'node:fs';
import { basename, dirname, join, relative } from 'node:path';
import type { Seeded } from '../seeded.js';
import type { SimulatedTime } from './simulated-time.js';

// Node's own, before they are replaced.
const real = { ...node };

const SECTOR = 512;

/** A file, whatever its name is by now. */
export interface Inode {
  path: string;
  /** What a power cut may bring back. Undefined: all of it is on disk. */
  synced: Buffer | undefined;
}

/** A change of a folder that is not on disk yet. */
interface Entry {
  readonly kind: 'made' | 'renamed' | 'removed';
  folder: string;
  path: string;
  /** Of `renamed`: the name before. */
  from: string;
  /** What had the name before, or was removed. */
  buried: string | undefined;
}

/**
 * The disk of one machine: real files in a folder, as its processes see them, and what a power cut would take back of them.
 *
 * - A write is on disk after a sync of its file. Until then any of its sectors may be, and the old length or the new.
 * - Names are on disk after a sync of their folder. Until then the changes of one folder get there in their order.
 * - Every call takes time, in which others go on, and in which the machine may end.
 */
export class MachineDisk {
  /** Milliseconds that a call takes at most. */
  latencyMs = 2;
  /** Bytes that still fit. */
  room = Number.POSITIVE_INFINITY;
  /** The next thing that should be on disk fails to get there. */
  isBroken = false;
  /** Told of every new name of a file. */
  named: ((path: string) => void) | undefined;
  /** Planted: what is told to be on disk is not. */
  static lies: 'about files' | 'about folders' | undefined;
  private readonly inodes = new Map<string, Inode>();
  private entries: Entry[] = [];
  private readonly grave: string;
  private buried = 0;

  constructor(
    readonly folder: string,
    private readonly time: SimulatedTime,
    private readonly random: Seeded,
  ) {
    this.grave = `${folder}.gone`;
    for (const path of [folder, this.grave]) real.mkdirSync(path, { recursive: true });
  }

  private tell(what: string, path: string): void {
    this.time.tell(basename(this.folder), `${what} ${relative(this.folder, path)}`);
  }

  has(path: string): boolean {
    return path.startsWith(this.folder);
  }

  /** Does it when the disk comes to it. */
  call<T>(work: () => T, latencyMs = this.latencyMs): Promise<T> {
    return new Promise((resolve, reject) => {
      this.time.after(this.random.next() * latencyMs, () => {
        try {
          resolve(work());
        } catch (error) {
          reject(error instanceof Error ? error : new Error(String(error)));
        }
      });
    });
  }

  inodeOf(path: string): Inode {
    const known = this.inodes.get(path) ?? { path, synced: undefined };
    this.inodes.set(path, known);
    return known;
  }

  /** @throws ENOSPC */
  write(inode: Inode, fd: number, bytes: Uint8Array, position: number): number {
    const { size } = real.fstatSync(fd);
    this.tell(`writes ${bytes.length} bytes at ${position} of`, inode.path);
    this.take(position + bytes.length - size);
    inode.synced ??= real.readFileSync(inode.path);
    return real.writeSync(fd, bytes, 0, bytes.length, position);
  }

  /** Of a file that was opened with O_DSYNC. */
  writtenThrough(inode: Inode, bytes: Uint8Array, position: number): void {
    this.mayFail();
    if (MachineDisk.lies === 'about files' || inode.synced === undefined) return;
    const image = Buffer.alloc(Math.max(inode.synced.length, position + bytes.length));
    inode.synced.copy(image);
    image.set(bytes, position);
    inode.synced = image.equals(real.readFileSync(inode.path)) ? undefined : image;
  }

  sync(inode: Inode): void {
    this.tell('syncs', inode.path);
    this.mayFail();
    if (MachineDisk.lies !== 'about files') inode.synced = undefined;
  }

  syncFolder(folder: string): void {
    this.tell('syncs folder', folder);
    if (MachineDisk.lies !== 'about folders') this.entries = this.entries.filter((entry) => entry.folder !== folder);
  }

  made(path: string): void {
    this.entries.push({ kind: 'made', folder: dirname(path), path, from: path, buried: undefined });
  }

  emptied(inode: Inode, bytes: number): void {
    this.room += bytes;
    inode.synced ??= real.readFileSync(inode.path);
  }

  rename(from: string, to: string): void {
    this.tell(`calls ${basename(from)}`, to);
    const buried = real.existsSync(to) ? this.bury(to) : undefined;
    real.renameSync(from, to);
    this.relocate(from, to);
    this.entries.push({ kind: 'renamed', folder: dirname(to), path: to, from, buried });
    this.named?.(to);
  }

  /** Folders with all that is in them. */
  remove(path: string): void {
    this.tell('removes', path);
    this.entries.push({ kind: 'removed', folder: dirname(path), path, from: path, buried: this.bury(path) });
  }

  /** Flips a bit of something that was safely written. The last segment stays: see `docs/internals/correctness.md`. @returns False: nothing was. */
  rot(): boolean {
    const files = ['log', 'snapshots'].flatMap((name) => {
      const folder = join(this.folder, 'raft', name);
      const names = real.existsSync(folder) ? real.readdirSync(folder).toSorted() : [];
      const isSegment = (file: string): boolean => file.endsWith('.log');
      const last = names.findLast(isSegment);
      return names.filter((file) => file !== last && (isSegment(file) || /^\d/.test(file))).map((file) => join(folder, file));
    });
    if (files.length === 0) return false;
    const path = this.random.pick(files);
    const bytes = real.readFileSync(path);
    const at = this.random.below(bytes.length);
    bytes[at] = (bytes[at] ?? 0) ^ (1 << this.random.below(8));
    real.writeFileSync(path, bytes);
    this.tell(`has a flipped bit at ${at} of`, path);
    return true;
  }

  /** What was not synced is there or not. */
  cutPower(): void {
    for (const inode of this.inodes.values()) {
      if (inode.synced !== undefined && real.existsSync(inode.path)) real.writeFileSync(inode.path, this.torn(inode.synced, inode.path));
      inode.synced = undefined;
    }
    const kept = new Map<string, number>();
    for (const { folder } of this.entries) kept.set(folder, (kept.get(folder) ?? 0) + 1);
    for (const [folder, count] of kept) kept.set(folder, this.random.between(0, count));
    const lost = this.entries.filter(({ folder }) => {
      const left = kept.get(folder) ?? 0;
      kept.set(folder, left - 1);
      return left <= 0;
    });
    for (const entry of lost.toReversed()) this.undo(entry);
    this.entries = [];
  }

  private undo({ kind, path, from, buried }: Entry): void {
    this.tell(`forgets that it ${kind}`, path);
    if (kind === 'made') this.bury(path);
    if (kind === 'renamed') {
      real.renameSync(path, from);
      this.relocate(path, from);
    }
    if (buried !== undefined) {
      real.renameSync(buried, path);
      this.relocate(buried, path);
    }
  }

  private torn(old: Buffer, path: string): Buffer {
    this.tell('may have lost writes to', path);
    const now = real.readFileSync(path);
    const kind = this.random.below(3);
    if (kind === 0) return now;
    if (kind === 1) return old;
    const image = Buffer.alloc(this.random.chance(0.5) ? old.length : now.length);
    for (let at = 0; at < image.length; at += SECTOR) {
      const source = this.random.chance(0.5) ? old : now;
      if (at < source.length) source.copy(image, at, at, at + SECTOR);
    }
    return image;
  }

  private mayFail(): void {
    if (!this.isBroken) return;
    // What could not be written is thrown away by the kernel, and the next attempt would succeed.
    this.isBroken = false;
    throw failure('EIO', 'i/o error');
  }

  private take(bytes: number): void {
    if (bytes <= 0) return;
    if (bytes > this.room) throw failure('ENOSPC', 'no space left on device');
    this.room -= bytes;
  }

  private bury(path: string): string {
    const to = join(this.grave, String(++this.buried));
    const status = real.statSync(path);
    if (status.isFile()) this.room += status.size;
    real.renameSync(path, to);
    this.relocate(path, to);
    return to;
  }

  /** Of a file or a folder with all that is known of what is in it. */
  private relocate(from: string, to: string): void {
    const moved = (path: string): string => (path === from || path.startsWith(`${from}/`) ? to + path.slice(from.length) : path);
    for (const [path, inode] of [...this.inodes]) {
      const now = moved(path);
      if (now === path) continue;
      this.inodes.delete(path);
      this.inodes.set(now, inode);
      inode.path = now;
    }
    for (const entry of this.entries) {
      // Names of files are those of their time; they are gone through backwards.
      if (!entry.path.startsWith(`${from}/`)) continue;
      entry.folder = moved(entry.folder);
      entry.path = moved(entry.path);
      entry.from = moved(entry.from);
    }
  }
}

export const failure = (code: string, text: string): Error => Object.assign(new Error(`${code}: ${text}`), { code });
