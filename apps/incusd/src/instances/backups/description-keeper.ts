import { randomBytes } from 'node:crypto';
import { open, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate as yielded } from 'node:timers/promises';
import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import {
  instanceOfDevice,
  instanceOfVolume,
  instancesOfProfile,
  instancesOfProfileDevice,
} from '@incus/db/repositories/instance-descriptions.repository.js';
import { findInstanceById, type InstanceRecord, listInstancesOfMember } from '@incus/db/repositories/instances.repository.js';
import type { Commit, Store, View } from '@incus/db/store/store.js';
import { isMissing } from '@incus/drivers/host/if-present.js';
import { backupConfigYaml } from '@incus/drivers/documents/backup-index.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { KeyedTurns } from '../../volumes/keyed-turns.js';
import { Log } from '../../log.js';
import { InstanceVolumes } from '../../storage/instance-volumes.port.js';
import { LocalStoreOf, StoreOf } from '../../store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { InstancesService } from '../listing/instances.service.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { describeForBackup } from '../listing/backup-description.js';

/** Changes come in bursts, such as all of a start: they are written down together, this long after the last, in milliseconds. */
const SETTLE_MS = 20;
/** After writing took longer, this many times as long: each new snapshot makes the description of its instance longer. */
const SETTLE_FACTOR = 10;
/** This long after the first change at most: a description takes as long as a small request, and requests come first. */
const SETTLE_MS_MAX = 500;

/** How long a stop of the daemon waits for the files that are out of date, in milliseconds. */
const FLUSH_MS = 3_000;

export const DESCRIPTION_FILE = 'backup.yaml';

/**
 * Keeps `backup.yaml` in the volumes of this member's instances: what the database says about each, so that
 * `incus admin recover` can make the rows anew from what lies on a pool.
 *
 * 1. It follows the change feed, so it hears of every change wherever it was made.
 * 2. The revision up to which everything is written down is noted; the next start goes on from there.
 * 3. What cannot be written, because a pool is not there, is tried again with the instance's next change or the next start.
 */
@Injectable()
export class DescriptionKeeper {
  /** Instances whose file is out of date, by key. */
  private readonly stale = new Set<number>();
  private allStale = false;
  private working: Promise<void> | undefined;
  private readonly oneByOne = new KeyedTurns();
  private isStopping = false;
  private unwatch: (() => void) | undefined;
  /** Every change up to here was heard of. */
  private heard = 0;
  private hasFailed = false;
  /** Instances that are to be described when what is being done to them is over, by key. */
  private readonly postponed = new Map<number, Promise<void>>();
  /** How long the last writing took. */
  private lastMs = 0;

  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    const from = this.local.describedRevision();
    const onGap = (): void => this.markAll();
    const watcher = (commit: Commit): void => this.hear(commit);
    const current = this.store.revision;
    try {
      // Another cluster's database may be younger than what was noted.
      if (from === 0 || from > current) throw new Fault('precondition', 'nothing is known of what happened before');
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
    let timer: NodeJS.Timeout | undefined;
    await Promise.race([this.written(), new Promise((resolve) => (timer = setTimeout(resolve, FLUSH_MS)))]);
    clearTimeout(timer);
    this.isStopping = true;
    // Not for those who wait for an instance: the next start goes on from what is noted.
    await this.oneByOne.run('file', () => Promise.resolve());
  }

  /** Resolves when every file says what the database said when this was called. */
  async settled(): Promise<void> {
    for (;;) {
      const next = this.working ?? this.postponed.values().next().value;
      if (next === undefined) return;
      await next;
    }
  }

  private async written(): Promise<void> {
    while (this.working !== undefined) await this.working;
  }

  private hear(commit: Commit): void {
    this.heard = commit.revision;
    for (const { table, before, after } of commit.changes) {
      const row = after ?? before ?? {};
      const concerns = OWNERS[table];
      if (concerns === undefined) continue;
      if (concerns === 'all') return this.markAll();
      for (const id of this.store.readNow((view) => concerns(view, row))) this.stale.add(id);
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

  /** Resolves when no changes follow any more, or have done so for long. */
  private async burst(): Promise<void> {
    const untilMs = performance.now() + SETTLE_MS_MAX;
    const settleMs = Math.min(Math.max(SETTLE_MS, this.lastMs * SETTLE_FACTOR), SETTLE_MS_MAX);
    let before: number;
    do {
      before = this.heard;
      await new Promise((resolve) => setTimeout(resolve, settleMs));
    } while (this.heard !== before && !this.isStopping && performance.now() < untilMs);
  }

  private async writeStale(): Promise<void> {
    await this.burst();
    // The database may be closed by now. Nothing was noted as written down: the next start goes on from there.
    if (this.isStopping) return;
    const upTo = this.heard;
    if (this.allStale) {
      this.allStale = false;
      for (const { id } of this.store.readNow((view) => listInstancesOfMember(view, this.thisMember.id))) this.stale.add(id);
    }
    const ids = [...this.stale];
    this.stale.clear();
    this.hasFailed = false;
    const begunMs = performance.now();
    await Promise.all(ids.map((id) => this.writeInTurn(id)));
    this.lastMs = performance.now() - begunMs;
    if (!this.hasFailed && this.postponed.size === 0) this.note(upTo);
  }

  /** Where there is no room for it the next start describes some again. */
  private note(revision: number): void {
    try {
      this.local.setDescribedRevision(revision);
    } catch (error) {
      this.log.warn({ err: error }, 'could not record backup.yaml update');
    }
  }

  /**
   * While nobody copies or moves the volume. And an instance is locked only while its own file is written, not while it waits
   * for those of the others.
   */
  private async writeInTurn(id: number): Promise<void> {
    const writeIfFree = async (): Promise<void> => {
      if (this.isStopping) this.hasFailed = true;
      else if (this.runtime.isBusy(id)) this.postpone(id);
      else {
        this.postponed.delete(id);
        await this.runtime.exclusive(id, 'describe', () => this.write(id));
      }
      // Requests come first.
      await yielded();
    };
    try {
      await this.oneByOne.run('file', writeIfFree);
    } catch (error) {
      // What has moved to another member is described there.
      if (error instanceof Fault && error.kind === 'conflict') return;
      this.hasFailed = true;
      this.log.error({ err: error, instance: id }, 'could not write backup.yaml');
    }
  }

  /** A copy or an image of an instance may take hours: the others are described meanwhile. */
  private postpone(id: number): void {
    const free = this.runtime.untilFree(id).then(() => {
      this.stale.add(id);
      this.work();
    });
    this.postponed.set(id, free);
  }

  private async write(id: number): Promise<void> {
    const found = this.store.readNow((view) => {
      const record = findInstanceById(view, id);
      if (record === undefined || record.nodeId !== this.thisMember.id) return undefined;
      return { record, view: this.describe(view, record) };
    });
    if (found === undefined) return;
    try {
      if (found.view instanceof Error) throw found.view;
      await replaceFile(join(this.volumes.path(this.specs.volumeOf(found.record)), DESCRIPTION_FILE), found.view);
    } catch (error) {
      // A volume that is being moved or removed: its next change tells of it again.
      if (isMissing(error)) return;
      this.hasFailed = true;
      this.log.warn(
        { err: error, instance: found.record.name, project: found.record.project },
        'backup.yaml of an instance is out of date',
      );
    }
  }

  /** @returns What is wrong when it cannot be described: that is for who writes it to say. */
  private describe(view: View, record: InstanceRecord): string | Error {
    try {
      return backupConfigYaml(
        describeForBackup(view, {
          record,
          rendered: this.instances.render(record),
          volume: this.specs.volumeOf(record),
          withSnapshots: true,
          memberId: this.thisMember.id,
        }),
      );
    } catch (error) {
      return error instanceof Error ? error : new Error(String(error));
    }
  }
}

type Row = Readonly<Record<string, unknown>>;
type Concerned = (view: View, row: Row) => readonly number[];

const itself: Concerned = (_view, row) => [Number(row['id'])];
const ofInstance: Concerned = (_view, row) => [Number(row['instance_id'])];
const ofDevice: Concerned = (view, row) => present(instanceOfDevice(view, Number(row['instance_device_id'])));
const ofVolume =
  (column: string): Concerned =>
  (view, row) =>
    present(instanceOfVolume(view, Number(row[column])));
const ofProfile =
  (column: string): Concerned =>
  (view, row) =>
    instancesOfProfile(view, Number(row[column]));
const ofProfileDevice: Concerned = (view, row) => instancesOfProfileDevice(view, Number(row['profile_device_id']));

const present = (id: number | undefined): readonly number[] => (id === undefined ? [] : [id]);

/** Whose description a changed row is part of. Rows of removed devices and volumes come with those of their owners. */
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
  storage_pools: 'all',
  storage_pools_config: 'all',
};

/** A reader finds the former text or the new one. */
async function replaceFile(path: string, text: string): Promise<void> {
  const aside = `${path}.${randomBytes(6).toString('hex')}`;
  try {
    const handle = await open(aside, 'wx', 0o400);
    try {
      await handle.writeFile(text);
    } finally {
      await handle.close();
    }
    await rename(aside, path);
  } catch (error) {
    await rm(aside, { force: true });
    throw error;
  }
}
