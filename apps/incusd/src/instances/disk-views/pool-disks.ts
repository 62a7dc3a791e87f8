import { Inject, Injectable } from '@nestjs/common';
import { invariant } from '@incus/base/invariant.js';
import { ChangeRecords } from '@incus/drivers/disk/changes/change-records.js';
import type { Mark } from '@incus/drivers/disk/changes/record-files.js';
import { requireDisk } from '@incus/drivers/disk/disk-file.js';
import type { ByteRange, DiskView } from '@incus/drivers/disk/disk-view.js';
import { openFileView } from '@incus/drivers/disk/file-view.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { DiskMark, MarkedDisk } from '@incus/drivers/storage/contract/snapshots.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { refOf } from '../../storage/core/volume-names.js';
import { VolumeLocks } from '../../storage/custom-volumes/volume-locks.js';
import type { NbdLock } from '../../core/changes/nbd-lock.js';
import { capabilitiesOf } from '../../storage/core/usable-pool.js';
import type { PlannedDisk } from './view-plan.js';
import type { DiskReadSession } from './disk-read-session.js';

/** Reads disks from their pools, without QEMU. */
@Injectable()
export class PoolDisks {
  constructor(
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Inject(ChangeRecords) private readonly records: ChangeRecords,
  ) {}

  async path(volume: StorageVolumeRecord): Promise<string> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    await driver.volumes.activate(spec, refOf(volume));
    return requireDisk(driver.volumes.path(spec, refOf(volume)));
  }

  /** For a custom volume. Must not be called while holding the lock of an instance, which a volume's lock may wait for. */
  lock(volume: StorageVolumeRecord, session: DiskReadSession): Promise<NbdLock> {
    return this.locks.run(volume, async () => session.hold(this.locks.lockForNbd(volume, session)));
  }

  /** For a locked disk that no VM uses. @returns With `isClone` it needs its lock no longer. */
  async openAtRest(
    { volume, order }: PlannedDisk,
    session: DiskReadSession,
  ): Promise<{ readonly view: DiskView; readonly isClone: boolean }> {
    const path = await this.path(volume);
    const since = order === undefined ? undefined : await this.records.markAtRest(order, path);
    // The reader of an unchanged disk is done at once, and replication asks every few seconds.
    const clone = since !== undefined && since.carried === undefined ? undefined : await this.openClone(volume, session, since);
    return { view: clone ?? (await openFile(path, session, since)), isClone: clone !== undefined };
  }

  tracksChanges({ pool }: StorageVolumeRecord): boolean {
    return capabilitiesOf(this.mounts.usable(pool)).tracksChanges === true;
  }

  /** In a pool that {@link tracksChanges}. */
  async openMarked(volume: StorageVolumeRecord, order: DiskMark, session: DiskReadSession): Promise<DiskView> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    const mark = async (): Promise<MarkedDisk | undefined> => driver.snapshots.mark?.(spec, refOf(volume), order);
    const marked = await (volume.type === 'custom' ? this.locks.run(volume, mark) : mark());
    invariant(marked !== undefined, 'the pool tracks changes');
    session.atEnd(() => marked.release());
    session.signal.throwIfAborted();
    const { changed } = marked;
    return {
      ...(await openFile(marked.device, session, undefined)),
      changed: changed && (() => each(changed)),
      data: () => each(marked.data()),
    };
  }

  /** @returns Undefined if the pool has no instant clones. */
  async openClone(volume: StorageVolumeRecord, session: DiskReadSession, since?: Mark): Promise<DiskView | undefined> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    const capture = await driver.snapshots.capture(spec, refOf(volume), session.signal);
    if (capture === undefined) return undefined;
    session.atEnd(() => capture.release());
    session.signal.throwIfAborted();
    return openFile(capture.disk ?? (await requireDisk(capture.path)), session, since);
  }
}

async function* each(ranges: readonly ByteRange[] | Promise<readonly ByteRange[]>): AsyncGenerator<ByteRange> {
  yield* await ranges;
}

async function openFile(path: string, session: DiskReadSession, since: Mark | undefined): Promise<DiskView> {
  const view = await openFileView(path, since);
  session.atEnd(() => view.close());
  return view;
}
