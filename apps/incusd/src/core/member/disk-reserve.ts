import { dirname, join } from 'node:path';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { Store } from '@incus/db/store/store.js';
import { allocateAhead, PIECE_BYTES, ReservedSpace } from '@incus/drivers/host/files/reserved-space.js';
import { writeInPlace } from '@incus/drivers/host/files/write-in-place.js';
import { statSync } from '@incus/drivers/host/lanes/blocking.js';
import { clock } from '../clock.js';
import type { Log } from '../log.js';
import { port } from '../port.js';

const MiB = 1 << 20;
/** With less free space than this, the disk counts as full. One request writes far less. */
const ROOM_BYTES = 4 * MiB;
const RESERVE_BYTES = 64 * MiB;
/** A member that fell behind needs space for a snapshot and for its copy, and may use only half of the reserve. */
const COPIES_OF_DATABASE = 4;
const SHARE_OF_DISK_MAX = 1 / 8;
/** Between two looks at the disk while the reserve is in use. */
const LOOK_MS = 250;
const COMPLAINT_MS = 10_000;

/**
 * Space that the daemon keeps beside its database for the work that frees a full disk: stopping, deleting and moving away.
 *
 * 1. It is given up in pieces, and only while such work waits for the database. A process that still writes takes any free space.
 * 2. One use spends at most half of what is left, so a later attempt still has some.
 * 3. It grows back when the disk has room.
 */
export class DiskReserve {
  private readonly space: ReservedSpace;
  private users = 0;
  private isAdminUsing = false;
  /** The present use may not shrink the reserve below this. */
  private floorBytes = 0;
  private timer: NodeJS.Timeout | undefined;
  private growing: Promise<void> | undefined;

  constructor(
    private readonly paths: Readonly<Record<'databases' | 'database' | 'localDatabase', string>>,
    private readonly log: Log,
  ) {
    this.space = new ReservedSpace(join(paths.databases, 'reserve'));
  }

  get freeBytes(): number {
    return this.space.disk.free;
  }

  get isDiskFull(): boolean {
    return this.freeBytes < ROOM_BYTES;
  }

  /** Call before the databases are opened. */
  prepare(): void {
    try {
      for (const directory of [this.paths.databases, dirname(this.paths.database)]) writeInPlace(directory);
    } catch (error) {
      this.log.warn({ err: error }, 'the database stays copy-on-write, so a full disk may crash the daemon');
    }
  }

  /** Opens a database, with some space if the disk is full. @throws Fault `unavailable` when that was not enough */
  async opening<T>(open: () => T | Promise<T>): Promise<T> {
    const endUse = this.use({ isWaiting: true, acceptWhileFull: () => undefined });
    const complain = (): void => void (this.isDiskFull && this.log.error('the start waits for disk space: delete some files'));
    const complaining = clock.every(COMPLAINT_MS, complain);
    this.makeRoom();
    try {
      return await open();
    } catch (cause) {
      if (cause instanceof Fault || !this.isDiskFull) throw cause;
      const advice = 'Stop the process that fills it, delete some files, and start the daemon again';
      throw new Fault('unavailable', `The disk of ${this.paths.databases} is full (${messageOf(cause)}). ${advice}`, {}, { cause });
    } finally {
      clearInterval(complaining);
      endUse();
    }
  }

  /** Frees space now, if the disk is full. */
  makeRoom(): void {
    try {
      const { free } = this.space.disk;
      const { bytes } = this.space;
      const floor = this.users > 0 ? this.floorBytes : Math.floor(bytes / 2);
      const wanted = ROOM_BYTES + this.databaseBytes;
      if (free >= wanted / 2 || bytes <= floor) return;
      this.space.shrinkTo(Math.max(floor, bytes - (wanted - free)));
      // SQLite commits by appending to these files, and holds no lock on them.
      allocateAhead(`${this.paths.localDatabase}-wal`, ROOM_BYTES / 8);
      allocateAhead(`${this.paths.database}-wal`, ROOM_BYTES / 2);
      this.log.warn({ reserveBytes: this.space.bytes }, 'the disk is full; using reserved space');
    } catch (error) {
      this.log.error({ err: error }, 'could not free reserved disk space');
    }
  }

  /**
   * Lets the database work on a full disk.
   * @param isForAdmin Other clients get nothing of the second half of the reserve, however often they ask.
   * @returns Ends the use; call it once.
   */
  use(store: Pick<Store, 'acceptWhileFull' | 'isWaiting'>, isForAdmin = true): () => void {
    const floorBytes = Math.max(this.space.bytes, isForAdmin ? 0 : this.wholeBytes) / 2;
    // Uses that overlap share one floor, unless an administrator joins those of other clients.
    if (this.users === 0 || (isForAdmin && !this.isAdminUsing)) this.floorBytes = floorBytes;
    this.isAdminUsing = isForAdmin || (this.users > 0 && this.isAdminUsing);
    if (this.users++ === 0) {
      this.timer = clock.every(LOOK_MS, () => void (store.isWaiting && this.makeRoom()));
      store.acceptWhileFull(true);
    }
    return () => {
      if (--this.users > 0) return;
      clearInterval(this.timer);
      store.acceptWhileFull(false);
    };
  }

  /** Makes the reserve whole, if that leaves at least as much space free as the reserve has. Failures are logged. */
  refill(): Promise<void> {
    this.growing ??= this.grow()
      .catch((error: unknown) => this.log.warn({ err: error }, 'could not reserve disk space for the database'))
      .finally(() => (this.growing = undefined));
    return this.growing;
  }

  private async grow(): Promise<void> {
    const wanted = this.wholeBytes;
    const missing = wanted - this.space.bytes;
    if (missing >= PIECE_BYTES && this.freeBytes >= missing + wanted) await this.space.growTo(wanted);
  }

  private get wholeBytes(): number {
    return Math.min(RESERVE_BYTES + COPIES_OF_DATABASE * this.databaseBytes, this.space.disk.size * SHARE_OF_DISK_MAX);
  }

  private get databaseBytes(): number {
    return statSync(this.paths.database, { throwIfNoEntry: false })?.size ?? 0;
  }
}
export const DiskReserveOf = port('DiskReserve');
