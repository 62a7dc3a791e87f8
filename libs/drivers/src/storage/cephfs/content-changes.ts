import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { conflict, Fault } from '@incus/base/fault.js';
import type { PoolSpec, VolumeRef } from '../contract/specs.js';
import { alreadyThere, volumePath } from '../layout/volume-layout.js';
import { type OnProblem, reporting } from '../programs/programs.js';
import { writingOnlyIn } from '../transport/enclosure.js';
import type { CephfsFiles } from './cephfs-files.js';
import { NOTES, snapDirectory } from './cephfs-layout.js';
import { guardBy } from './change-guard.js';
import type { MountedPools } from './mounted-pools.js';
import { cephSnapshots, takeSnapshot } from './snapshot-links.js';

/** The text of a symbolic link in `.changes`: of all members, one creates it, and it appears whole. */
interface Note {
  readonly member: string;
  /** `naming`: a directory is about to get this name. `changing`: the content is a mixture. `changed`: it is the new one. */
  readonly state: 'naming' | 'changing' | 'changed';
  /** The snapshot with the former content. The names of all other temporary snapshots begin with this one's. */
  readonly former: string;
  /** The volume's quota. Zero: none. */
  readonly bytes: number;
}

/** A volume whose former content is safe. */
export interface Change {
  readonly path: string;
  /** For every step that writes to the volume. */
  readonly files: CephfsFiles;
  /** For the names of temporary snapshots, which go when the change ends. */
  readonly prefix: string;
  /** Gives the volume the content of a tree that no other process changes. */
  readonly mirror: (tree: string, signal: AbortSignal) => Promise<void>;
}

/** Only files that differ are written, so the others stay shared with the snapshots. Times do not prove that files are equal. */
const MIRROR = [
  ...['rsync', '--archive', '--hard-links', '--acls', '--sparse', '--numeric-ids', '--delete', '--checksum', '--modify-window=-1'],
  ...['--xattrs', ...['ceph.*', 'btrfs.*', 'system.*', 'security.selinux'].map((name) => `--filter=-x ${name}`)],
] as const;

/**
 * Changes of a volume that take several steps. The snapshots of CephFS belong to their directory, so new content cannot come as a new
 * directory. It is written in place, after a temporary snapshot of the former content. The note of the change is in the pool: after a
 * crash, the member that has the volume's row rolls an incomplete change back, and no member uses the volume until then.
 *
 * The former holder may only be cut off from its cluster, and the `rsync` of a killed daemon keeps running. So each step runs under a lock
 * and only while the note is unchanged, and a rollback begins by writing its own member into the note.
 */
export class ContentChanges {
  /** Paths of the volumes that this process is changing. */
  private readonly running = new Set<string>();

  constructor(
    private readonly pools: MountedPools,
    private readonly sidecar: string,
    private readonly onProblem: OnProblem,
  ) {}

  /** Runs `work`, which puts a directory at the volume's path, while no other member can. @throws Fault `conflict` when the name is taken */
  async naming(pool: PoolSpec, volume: VolumeRef, work: (path: string) => Promise<void>): Promise<void> {
    const [files, path] = [await this.pools.files(pool), volumePath(pool, volume)];
    await this.alone(pool, volume, async () => {
      const note = { member: pool.member ?? '', state: 'naming', former: temporaryName(), bytes: 0 } as const;
      if (!(await files.addLink(notePath(pool, volume), JSON.stringify(note)))) {
        if (await files.exists(path)) throw alreadyThere('Volume', pool, path);
        await this.settle(files, pool, volume, 'finish');
        if (!(await files.addLink(notePath(pool, volume), JSON.stringify(note))))
          throw conflict(
            `A different member is creating volume "${volume.diskName}". If that one is lost, remove "${notePath(pool, volume)}"`,
          );
      }
      try {
        if (await files.exists(path)) throw alreadyThere('Volume', pool, path);
        await work(path);
      } finally {
        await files.removeFile(notePath(pool, volume));
      }
    });
  }

  /** The former content then waits for {@link finish} or {@link undo}. A failure brings it back. */
  replace(pool: PoolSpec, volume: VolumeRef, work: (change: Change) => Promise<void>): Promise<void> {
    return this.change(pool, volume, work, (files, note) => replaceNote(files, pool, volume, note, { ...note, state: 'changed' }));
  }

  /** As {@link replace}, but the former content always comes back. */
  borrow(pool: PoolSpec, volume: VolumeRef, work: (change: Change) => Promise<void>): Promise<void> {
    return this.change(pool, volume, work, (files, note) => this.conclude(files, pool, volume, note, 'undo'));
  }

  /** @throws Fault `conflict` while the volume's content is a mixture */
  async requireWhole(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const files = await this.pools.files(pool);
    const note = await readNote(files, pool, volume);
    if (note?.state !== 'changing') return;
    if (!isOurs(pool, volume, note)) throw busy(volume);
    await this.finish(pool, volume);
  }

  finish(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    return this.alone(pool, volume, async () => this.settle(await this.pools.files(pool), pool, volume, 'finish'));
  }

  undo(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    return this.alone(pool, volume, async () => this.settle(await this.pools.files(pool), pool, volume, 'undo'));
  }

  /** After the volume was deleted. */
  async forget(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const files = await this.pools.files(pool);
    const note = await readNote(files, pool, volume);
    if (note !== undefined && (note.state !== 'naming' || isOurs(pool, volume, note)))
      await files.removeFile(notePath(pool, volume), lockPath(pool, note));
  }

  /** Ends all changes that are this member's. */
  async finishAll(pool: PoolSpec): Promise<void> {
    for (const diskName of await (await this.pools.files(pool)).names(join(pool.path, NOTES)))
      if (!TEMPORARY_NAME.test(diskName)) await this.finish(pool, { type: 'custom', diskName });
  }

  /** The snapshots of the volume's directory, without the temporary ones. */
  async lastingSnapshots(pool: PoolSpec, volume: VolumeRef): Promise<string[]> {
    const files = await this.pools.files(pool);
    const names = await cephSnapshots(files, pool, volume);
    const note = names.length === 0 ? undefined : await readNote(files, pool, volume);
    return names.filter((name) => note === undefined || !name.startsWith(note.former));
  }

  private async change(
    pool: PoolSpec,
    volume: VolumeRef,
    work: (change: Change) => Promise<void>,
    end: (files: CephfsFiles, note: Note) => Promise<void>,
  ): Promise<void> {
    const [files, path] = [await this.pools.files(pool), volumePath(pool, volume)];
    await this.alone(pool, volume, async () => {
      if (pool.sharing?.isElsewhere(volume) === true) throw conflict('The volume has moved to another cluster member. Retry');
      const earlier = await readNote(files, pool, volume);
      if (earlier?.state === 'changed' && earlier.member === (pool.member ?? ''))
        throw new Fault('internal', 'An earlier restore was not finished; restart the daemon');
      if (earlier !== undefined) await this.settle(files, pool, volume, 'finish');
      const note: Note = { member: pool.member ?? '', state: 'changing', former: temporaryName(), bytes: await files.quotaOf(path) };
      if (!(await files.addLink(notePath(pool, volume), JSON.stringify(note)))) throw busy(volume);
      try {
        const own = whileNoted(files, pool, volume, note);
        await takeSnapshot(own, path, note.former);
        await work({
          path,
          files: own,
          prefix: `${note.former}-`,
          mirror: (tree, signal) => this.mirror(own, { tree, path, note }, signal),
        });
        await own.flush(path);
      } catch (error) {
        await reporting(this.onProblem, `Failed to roll back "${path}"`, () => this.conclude(files, pool, volume, note, 'undo'));
        throw error;
      }
      await end(files, note);
    });
  }

  /** Ends the noted change, unless it is that of a different member. Safe to repeat. */
  private async settle(files: CephfsFiles, pool: PoolSpec, volume: VolumeRef, wanted: 'finish' | 'undo'): Promise<void> {
    const note = await readNote(files, pool, volume);
    if (note === undefined || !isOurs(pool, volume, note)) return;
    if (note.state === 'naming') await files.removeFile(notePath(pool, volume));
    else await this.conclude(files, pool, volume, note, wanted);
  }

  /** @throws Fault `conflict` while a step of the change still runs, and when a different member has taken the change over */
  private async conclude(files: CephfsFiles, pool: PoolSpec, volume: VolumeRef, found: Note, wanted: 'finish' | 'undo'): Promise<void> {
    const note: Note = { ...found, member: pool.member ?? '', state: wanted === 'undo' ? 'changing' : found.state };
    await replaceNote(files, pool, volume, found, note);
    const [own, path] = [whileNoted(files, pool, volume, note), volumePath(pool, volume)];
    const temporary = (await cephSnapshots(files, pool, volume)).filter((name) => name.startsWith(note.former));
    if (temporary.includes(note.former) && note.state === 'changing') {
      await this.mirror(own, { tree: join(snapDirectory(path), note.former), path, note });
      await own.flush(path);
    }
    for (const name of temporary) await own.removeDirectory(join(snapDirectory(path), name));
    await own.removeFile(notePath(pool, volume), lockPath(pool, note));
  }

  /** The quota is lifted during the copy: Ceph counts removed files for some seconds more, and a file is written beside its old version. */
  private async mirror(
    files: CephfsFiles,
    { tree, path, note }: { tree: string; path: string; note: Note },
    signal?: AbortSignal,
  ): Promise<void> {
    if (note.bytes > 0) await files.setQuota(path, 0);
    await files.runLong(writingOnlyIn(this.sidecar, path, [...MIRROR, `${tree}/`, `${path}/`]), signal);
    if (note.bytes > 0) await files.setQuota(path, note.bytes);
  }

  private async alone(pool: PoolSpec, volume: VolumeRef, work: () => Promise<void>): Promise<void> {
    const path = volumePath(pool, volume);
    if (this.running.has(path)) throw busy(volume);
    this.running.add(path);
    await work().finally(() => this.running.delete(path));
  }
}

const TEMPORARY_NAME = /^incus-former-[0-9a-f]+$/;
const temporaryName = (): string => `incus-former-${randomBytes(8).toString('hex')}`;

const notePath = (pool: PoolSpec, volume: VolumeRef): string => join(pool.path, NOTES, volume.diskName);

const lockPath = (pool: PoolSpec, { former }: Note): string => join(pool.path, NOTES, former);

const busy = ({ diskName }: VolumeRef): Fault => conflict(`The content of volume "${diskName}" is being replaced. Try again afterwards`);

/** The member that has the row decides. A volume without a row belongs to the member that is creating it. */
const isOurs = (pool: PoolSpec, volume: VolumeRef, note: Note): boolean =>
  pool.sharing?.isElsewhere(volume) !== true && (note.member === (pool.member ?? '') || pool.storedVolume?.(volume) !== undefined);

async function readNote(files: CephfsFiles, pool: PoolSpec, volume: VolumeRef): Promise<Note | undefined> {
  const text = await files.readLink(notePath(pool, volume));
  return text === undefined ? undefined : (JSON.parse(text) as Note);
}

const whileNoted = (files: CephfsFiles, pool: PoolSpec, volume: VolumeRef, note: Note): CephfsFiles =>
  files.guarded(guardBy(lockPath(pool, note), notePath(pool, volume), JSON.stringify(note)));

const replaceNote = (files: CephfsFiles, pool: PoolSpec, volume: VolumeRef, before: Note, after: Note): Promise<void> =>
  whileNoted(files, pool, volume, before).setLink(notePath(pool, volume), JSON.stringify(after));
