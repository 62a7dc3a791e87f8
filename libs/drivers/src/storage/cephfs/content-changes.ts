import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { conflict, Fault } from '@incus/base/fault.js';
import type { PoolSpec, VolumeRef } from '../contract/specs.js';
import { alreadyThere, volumePath } from '../layout/volume-layout.js';
import { type OnProblem, reporting } from '../programs/programs.js';
import { writingOnlyIn } from '../transport/enclosure.js';
import type { CephfsFiles } from './cephfs-files.js';
import { JOURNAL, snapDirectory } from './cephfs-layout.js';
import { guardBy } from './change-guard.js';
import type { MountedPools } from './mounted-pools.js';
import { cephSnapshots, takeSnapshot } from './snapshot-links.js';

/** The text of a symbolic link in `.changes`: of all members, one creates it, and it appears whole. */
interface JournalRecord {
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
 * directory. It is written in place, after a temporary snapshot of the former content. The record of the change is in the pool: after a
 * crash, the member that has the volume's row rolls an incomplete change back, and no member uses the volume until then.
 *
 * The former holder may only be cut off from its cluster, and the `rsync` of a killed daemon keeps running. So each step runs under a lock
 * and only while the record is unchanged, and a rollback begins by writing its own member into the record.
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
      const record = { member: pool.member ?? '', state: 'naming', former: temporaryName(), bytes: 0 } as const;
      if (!(await files.addLink(recordPath(pool, volume), JSON.stringify(record)))) {
        if (await files.exists(path)) throw alreadyThere('Volume', pool, path);
        await this.recover(files, pool, volume, 'finish');
        if (!(await files.addLink(recordPath(pool, volume), JSON.stringify(record))))
          throw conflict(
            `A different member is creating volume "${volume.diskName}". If that one is lost, remove "${recordPath(pool, volume)}"`,
          );
      }
      try {
        if (await files.exists(path)) throw alreadyThere('Volume', pool, path);
        await work(path);
      } finally {
        await files.removeFile(recordPath(pool, volume));
      }
    });
  }

  /** The former content then waits for {@link finish} or {@link undo}. A failure brings it back. */
  replace(pool: PoolSpec, volume: VolumeRef, work: (change: Change) => Promise<void>): Promise<void> {
    return this.change(pool, volume, work, (files, record) => replaceRecord(files, pool, volume, record, { ...record, state: 'changed' }));
  }

  /** As {@link replace}, but the former content always comes back. */
  borrow(pool: PoolSpec, volume: VolumeRef, work: (change: Change) => Promise<void>): Promise<void> {
    return this.change(pool, volume, work, (files, record) => this.conclude(files, pool, volume, record, 'undo'));
  }

  /** @throws Fault `conflict` while the volume's content is a mixture */
  async requireWhole(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const files = await this.pools.files(pool);
    const record = await readRecord(files, pool, volume);
    if (record?.state !== 'changing') return;
    if (!isOurs(pool, volume, record)) throw busy(volume);
    await this.finish(pool, volume);
  }

  finish(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    return this.alone(pool, volume, async () => this.recover(await this.pools.files(pool), pool, volume, 'finish'));
  }

  undo(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    return this.alone(pool, volume, async () => this.recover(await this.pools.files(pool), pool, volume, 'undo'));
  }

  /** After the volume was deleted. */
  async forget(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const files = await this.pools.files(pool);
    const record = await readRecord(files, pool, volume);
    if (record !== undefined && (record.state !== 'naming' || isOurs(pool, volume, record)))
      await files.removeFile(recordPath(pool, volume), lockPath(pool, record));
  }

  /** Ends all changes that are this member's. */
  async finishAll(pool: PoolSpec): Promise<void> {
    for (const diskName of await (await this.pools.files(pool)).names(join(pool.path, JOURNAL)))
      if (!TEMPORARY_NAME.test(diskName)) await this.finish(pool, { type: 'custom', diskName });
  }

  /** The snapshots of the volume's directory, without the temporary ones. */
  async lastingSnapshots(pool: PoolSpec, volume: VolumeRef): Promise<string[]> {
    const files = await this.pools.files(pool);
    const names = await cephSnapshots(files, pool, volume);
    const record = names.length === 0 ? undefined : await readRecord(files, pool, volume);
    return names.filter((name) => record === undefined || !name.startsWith(record.former));
  }

  private async change(
    pool: PoolSpec,
    volume: VolumeRef,
    work: (change: Change) => Promise<void>,
    end: (files: CephfsFiles, record: JournalRecord) => Promise<void>,
  ): Promise<void> {
    const [files, path] = [await this.pools.files(pool), volumePath(pool, volume)];
    await this.alone(pool, volume, async () => {
      if (pool.sharing?.isElsewhere(volume) === true) throw conflict('The volume has moved to another cluster member. Retry');
      const earlier = await readRecord(files, pool, volume);
      if (earlier?.state === 'changed' && earlier.member === (pool.member ?? ''))
        throw new Fault('internal', 'An earlier restore was not finished; restart the daemon');
      if (earlier !== undefined) await this.recover(files, pool, volume, 'finish');
      const record: JournalRecord = {
        member: pool.member ?? '',
        state: 'changing',
        former: temporaryName(),
        bytes: await files.quotaOf(path),
      };
      if (!(await files.addLink(recordPath(pool, volume), JSON.stringify(record)))) throw busy(volume);
      try {
        const own = whileRecorded(files, pool, volume, record);
        await takeSnapshot(own, path, record.former);
        await work({
          path,
          files: own,
          prefix: `${record.former}-`,
          mirror: (tree, signal) => this.mirror(own, { tree, path, record }, signal),
        });
        await own.flush(path);
      } catch (error) {
        await reporting(this.onProblem, `Failed to roll back "${path}"`, () => this.conclude(files, pool, volume, record, 'undo'));
        throw error;
      }
      await end(files, record);
    });
  }

  /** Ends the recorded change, unless it is that of a different member. Safe to repeat. */
  private async recover(files: CephfsFiles, pool: PoolSpec, volume: VolumeRef, wanted: 'finish' | 'undo'): Promise<void> {
    const record = await readRecord(files, pool, volume);
    if (record === undefined || !isOurs(pool, volume, record)) return;
    if (record.state === 'naming') await files.removeFile(recordPath(pool, volume));
    else await this.conclude(files, pool, volume, record, wanted);
  }

  /** @throws Fault `conflict` while a step of the change still runs, and when a different member has taken the change over */
  private async conclude(
    files: CephfsFiles,
    pool: PoolSpec,
    volume: VolumeRef,
    found: JournalRecord,
    wanted: 'finish' | 'undo',
  ): Promise<void> {
    const record: JournalRecord = { ...found, member: pool.member ?? '', state: wanted === 'undo' ? 'changing' : found.state };
    await replaceRecord(files, pool, volume, found, record);
    const [own, path] = [whileRecorded(files, pool, volume, record), volumePath(pool, volume)];
    const temporary = (await cephSnapshots(files, pool, volume)).filter((name) => name.startsWith(record.former));
    if (temporary.includes(record.former) && record.state === 'changing') {
      await this.mirror(own, { tree: join(snapDirectory(path), record.former), path, record });
      await own.flush(path);
    }
    for (const name of temporary) await own.removeDirectory(join(snapDirectory(path), name));
    await own.removeFile(recordPath(pool, volume), lockPath(pool, record));
  }

  /** The quota is lifted during the copy: Ceph counts removed files for some seconds more, and a file is written beside its old version. */
  private async mirror(
    files: CephfsFiles,
    { tree, path, record }: { tree: string; path: string; record: JournalRecord },
    signal?: AbortSignal,
  ): Promise<void> {
    if (record.bytes > 0) await files.setQuota(path, 0);
    await files.runLong(writingOnlyIn(this.sidecar, path, [...MIRROR, `${tree}/`, `${path}/`]), signal);
    if (record.bytes > 0) await files.setQuota(path, record.bytes);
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

const recordPath = (pool: PoolSpec, volume: VolumeRef): string => join(pool.path, JOURNAL, volume.diskName);

const lockPath = (pool: PoolSpec, { former }: JournalRecord): string => join(pool.path, JOURNAL, former);

const busy = ({ diskName }: VolumeRef): Fault => conflict(`The content of volume "${diskName}" is being replaced. Try again afterwards`);

/** The member that has the row decides. A volume without a row belongs to the member that is creating it. */
const isOurs = (pool: PoolSpec, volume: VolumeRef, record: JournalRecord): boolean =>
  pool.sharing?.isElsewhere(volume) !== true && (record.member === (pool.member ?? '') || pool.storedVolume?.(volume) !== undefined);

async function readRecord(files: CephfsFiles, pool: PoolSpec, volume: VolumeRef): Promise<JournalRecord | undefined> {
  const text = await files.readLink(recordPath(pool, volume));
  return text === undefined ? undefined : (JSON.parse(text) as JournalRecord);
}

const whileRecorded = (files: CephfsFiles, pool: PoolSpec, volume: VolumeRef, record: JournalRecord): CephfsFiles =>
  files.guarded(guardBy(lockPath(pool, record), recordPath(pool, volume), JSON.stringify(record)));

const replaceRecord = (files: CephfsFiles, pool: PoolSpec, volume: VolumeRef, before: JournalRecord, after: JournalRecord): Promise<void> =>
  whileRecorded(files, pool, volume, before).setLink(recordPath(pool, volume), JSON.stringify(after));
