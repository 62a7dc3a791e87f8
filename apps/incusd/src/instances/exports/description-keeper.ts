import { setImmediate as yielded } from 'node:timers/promises';
import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { within } from '@incus/base/within.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { instanceOfDevice, instanceOfVolume, profileOfDevice } from '@incus/db/repositories/instances/instance-descriptions.repository.js';
import { idsOfMember, idsOfProfile, idsOfProject } from '@incus/db/repositories/instances/instance-changes.js';
import { isSchemaStep } from '@incus/db/store/schema-watch.js';
import type { Commit, Store, View } from '@incus/db/store/store.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import { clock } from '../../core/clock.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { Log } from '../../core/log.js';
import { LocalStoreOf, StoreOf } from '../../core/store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { DescriptionWriter } from './description-writer.js';

/** Changes come in bursts, as during a start. They are written together, this long after the last one. */
const SETTLE_MS = 20;
/** After a slow write, the delay is this multiple of its duration: each snapshot makes the file of its instance longer. */
const SETTLE_FACTOR = 10;
/** The longest delay after the first change. A write costs as much as a small request, and requests have priority. */
const SETTLE_MS_MAX = 500;

/** How long a stop of the daemon waits for the files that are out of date, in milliseconds. */
const FLUSH_MS = 3_000;

/** After a write has taken this long, the files in other pools no longer wait for it. */
const STALLED_MS = 2_000;

/**
 * Keeps `backup.yaml` up to date in the volumes of this member's instances, so that `incus admin recover` can rebuild the database
 * rows from a pool.
 *
 * 1. It follows the change feed, so it sees every change, whichever member made it.
 * 2. It records the revision up to which all files are written. The next daemon resumes from there.
 * 3. A file that cannot be written, because its pool is unavailable, is retried at the instance's next change or the next daemon start.
 * 4. A write that hangs, as on a silent Ceph, delays only the files of its own pool.
 */
@Injectable()
export class DescriptionKeeper {
  /** Instances whose file is out of date, by key. */
  private readonly stale = new Set<number>();
  private allStale = false;
  private working: Promise<void> | undefined;
  private readonly oneByOne = new Locks();
  private isStopping = false;
  private unwatch: (() => void) | undefined;
  /** All changes up to this revision have been seen. */
  private heard = 0;
  private hasFailed = false;
  /** Busy instances whose file is written when their current activity ends, by key. */
  private readonly postponed = new Map<number, Promise<void>>();
  /** Writes that take too long, by the name of their pool. */
  private readonly stalled = new Map<string, Promise<unknown>>();
  /** The duration of the last write. */
  private lastMs = 0;

  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(DescriptionWriter) private readonly writer: DescriptionWriter,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    const from = this.local.describedRevision();
    const onGap = (): void => this.markAll();
    const watcher = (commit: Commit): void => this.hear(commit);
    const current = this.store.revision;
    try {
      // After a join, the database may have a lower revision than the recorded one.
      if (from === 0 || from > current) throw new Fault('precondition', 'No usable revision was recorded');
      this.unwatch = this.store.watch(watcher, { from, onGap });
    } catch (error) {
      if (!(error instanceof Fault) || error.kind !== 'precondition') throw error;
      this.unwatch = this.store.watch(watcher, { onGap });
      this.markAll();
    }
    this.heard = Math.max(this.heard, current);
    this.work();
  }

  async stop(): Promise<void> {
    this.unwatch?.();
    // The database may be lost before the next start.
    await within(FLUSH_MS, this.written());
    this.isStopping = true;
    // Waits only for the current write, not for busy instances: the next daemon resumes from the recorded revision.
    await this.oneByOne.run('file', () => Promise.resolve());
    // Otherwise the next start would go through every commit since the last one that concerned an instance.
    const isDone = this.working === undefined && this.stale.size === 0 && !this.allStale && this.isAllWritten;
    if (isDone && this.heard > 0) this.recordRevision(this.heard);
  }

  /** Resolves when every file has all changes that were committed before this call. */
  async settled(): Promise<void> {
    for (;;) {
      const next = this.working ?? this.postponed.values().next().value ?? this.stalled.values().next().value;
      if (next === undefined) return;
      await next;
    }
  }

  private get isAllWritten(): boolean {
    return !this.hasFailed && this.postponed.size === 0 && this.stalled.size === 0;
  }

  private async written(): Promise<void> {
    while (this.working !== undefined) await this.working;
  }

  private hear(commit: Commit): void {
    this.heard = commit.revision;
    // A new release may write the file differently.
    if (isSchemaStep(commit)) return this.markAll();
    for (const { table, before, after } of commit.changes) {
      const row = after ?? before ?? {};
      const concerns = OWNERS[table];
      if (concerns === undefined) continue;
      if (concerns === 'all') return this.markAll();
      for (const id of this.store.readNow((view) => concerns(view, row, this.thisMember.id))) this.stale.add(id);
    }
    this.work();
  }

  private markAll(): void {
    this.allStale = true;
    this.work();
  }

  private work(): void {
    if (this.isStopping || this.working !== undefined || (this.stale.size === 0 && !this.allStale)) return;
    this.working = this.writeStale().then(
      () => {
        this.working = undefined;
        this.work();
      },
      (error: unknown) => {
        this.working = undefined;
        this.allStale = true;
        this.log.error({ err: error }, 'could not look for instances to describe; the next change retries it');
      },
    );
  }

  /** Resolves when the changes pause, or when the longest delay has passed. */
  private async burst(): Promise<void> {
    const untilMs = performance.now() + SETTLE_MS_MAX;
    const settleMs = Math.min(Math.max(SETTLE_MS, this.lastMs * SETTLE_FACTOR), SETTLE_MS_MAX);
    let before: number;
    do {
      before = this.heard;
      await new Promise<void>((resolve) => void clock.after(settleMs, resolve));
    } while (this.heard !== before && !this.isStopping && performance.now() < untilMs);
  }

  private async writeStale(): Promise<void> {
    await this.burst();
    // The database may be closed by now. The revision was not recorded, so the next daemon repeats this work.
    if (this.isStopping) return;
    const upTo = this.heard;
    if (this.allStale) {
      this.allStale = false;
      for (const id of this.store.readNow((view) => idsOfMember(view, this.thisMember.id))) this.stale.add(id);
    }
    const ids = [...this.stale];
    this.stale.clear();
    this.hasFailed = false;
    const begunMs = performance.now();
    for (const id of ids) await this.writeLocked(id);
    this.lastMs = performance.now() - begunMs;
    // A frozen disk would block this thread in the write.
    await lanes.ofSystem()?.probe();
    if (this.isAllWritten) this.recordRevision(upTo);
  }

  /** If the disk is full, the next daemon writes some files again. */
  private recordRevision(revision: number): void {
    try {
      this.local.setDescribedRevision(revision);
    } catch (error) {
      this.log.warn({ err: error }, 'could not record backup.yaml update');
    }
  }

  /**
   * Writes while no copy or move uses the volume. An instance is locked only while its own file is written.
   */
  private async writeLocked(id: number): Promise<void> {
    const writeIfFree = async (): Promise<void> => {
      if (this.isStopping) this.hasFailed = true;
      else if (this.runtime.isBusy(id)) this.postpone(id, this.runtime.untilFree(id));
      else await this.writeUnlessStalled(id);
      // Yield to requests.
      await yielded();
    };
    await this.oneByOne.run('file', writeIfFree).catch((error: unknown) => this.report(id, error));
  }

  private async writeUnlessStalled(id: number): Promise<void> {
    this.postponed.delete(id);
    const earlier = this.stalled.size === 0 ? undefined : this.stalled.get(this.writer.poolOf(id));
    if (earlier !== undefined) return this.postpone(id, earlier);
    const write = async (): Promise<void> => {
      if (!(await this.writer.write(id))) this.hasFailed = true;
    };
    const pool = this.writer.poolOf(id);
    // Without the lock, which a stop or a change of the configuration needs also while the pool is stalled.
    const writing = untilWritable(pool).then(async () => {
      if (this.isStopping) this.hasFailed = true;
      else if (this.runtime.isBusy(id)) this.postpone(id, this.runtime.untilFree(id));
      else await this.runtime.exclusive(id, 'describe', write);
      return true;
    });
    if (await within(STALLED_MS, writing)) return;
    const ended = writing.catch((error: unknown) => this.report(id, error)).then(() => this.stalled.delete(pool));
    this.stalled.set(pool, ended);
  }

  private report(id: number, error: unknown): void {
    // An instance that has moved is described by its new member.
    if (error instanceof Fault && error.kind === 'conflict') return;
    this.hasFailed = true;
    this.log.error({ err: error, instance: id }, 'could not write backup.yaml');
  }

  /** Copying or publishing an instance may take hours, so the other files are written first. */
  private postpone(id: number, until: Promise<unknown>): void {
    const free = until.then(() => {
      this.stale.add(id);
      this.work();
    });
    this.postponed.set(id, free);
  }
}

async function untilWritable(pool: string): Promise<void> {
  if (pool !== '') await lanes.ofPool(pool)?.probe([]);
}

type Row = Readonly<Record<string, unknown>>;
type Concerned = (view: View, row: Row, nodeId: number) => readonly number[];

const itself: Concerned = (_view, row) => [Number(row['id'])];
const ofInstance: Concerned = (_view, row) => [Number(row['instance_id'])];
const ofDevice: Concerned = (view, row) => present(instanceOfDevice(view, Number(row['instance_device_id'])));
const ofVolume =
  (column: string): Concerned =>
  (view, row) =>
    present(instanceOfVolume(view, Number(row[column])));
const ofProfile =
  (column: string): Concerned =>
  (view, row, nodeId) =>
    idsOfProfile(view, nodeId, Number(row[column]));
const ofProfileDevice: Concerned = (view, row, nodeId) =>
  idsOfProfile(view, nodeId, profileOfDevice(view, Number(row['profile_device_id'])) ?? 0);
const ofRestriction: Concerned = (view, row, nodeId) =>
  row['key'] === 'restricted' ? idsOfProject(view, nodeId, Number(row['project_id'])) : [];

const present = (id: number | undefined): readonly number[] => (id === undefined ? [] : [id]);

/** The instances whose file includes a changed row. Rows of removed devices and volumes change together with their owner's. */
const OWNERS: Readonly<Record<string, Concerned | 'all' | undefined>> = {
  instances: itself,
  instances_config: ofInstance,
  instances_devices: ofInstance,
  instances_devices_config: ofDevice,
  instances_profiles: ofInstance,
  instances_snapshots: ofInstance,
  storage_volumes: ofVolume('id'),
  storage_volumes_config: ofVolume('storage_volume_id'),
  storage_volumes_snapshots: ofVolume('storage_volume_id'),
  profiles: ofProfile('id'),
  profiles_config: ofProfile('profile_id'),
  profiles_devices: ofProfile('profile_id'),
  profiles_devices_config: ofProfileDevice,
  projects_config: ofRestriction,
  storage_pools: 'all',
  storage_pools_config: 'all',
};
