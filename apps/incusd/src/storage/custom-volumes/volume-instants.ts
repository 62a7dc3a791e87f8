import { Inject, Injectable } from '@nestjs/common';
import { invariant } from '@incus/base/invariant.js';
import { isFalse, quote } from '@incus/api/values/go-text.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Draft } from '@incus/drivers/storage/contract/snapshots.js';
import type { Caller } from '../../core/access/caller.js';
import type { Disk } from '../../core/stalls.js';
import { nested } from '../core/nested.js';
import { capabilitiesOf, copySource, type UsablePool, withDraft } from '../core/usable-pool.js';
import { refOf } from '../core/volume-names.js';
import type { VolumeWriters } from '../core/volume-writers.port.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { Log } from '../../core/log.js';
import { until } from '../../core/deadline.js';
import { VolumeLocks } from './volume-locks.js';

/** A writer may be starting, stopping or taking a snapshot of its own. */
export const WRITER_WAIT_MS = 60_000;
const POLL_MS = 50;
const PAUSE_ADVICE = 'With backups.quiesce=false on the volume they run on, which can damage a database in the copy';

interface Reading {
  readonly caller: Caller | undefined;
  readonly volume: StorageVolumeRecord;
  readonly signal: AbortSignal;
}

interface JointReading extends Omit<Reading, 'volume'> {
  readonly volumes: readonly StorageVolumeRecord[];
  /** The instances whose locks the caller has. They are frozen too. */
  readonly locked: readonly InstanceRecord[];
  /** Further instances that are frozen. */
  readonly unlocked?: readonly InstanceRecord[];
}

/**
 * Reads a custom volume at one instant where its pool cannot.
 * Call it while holding the volume's lock, and no lock of an instance but those in `locked`.
 */
@Injectable()
export class VolumeInstants {
  private connected: VolumeWriters | undefined;

  constructor(
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Log private readonly log: Log,
  ) {}

  /** The instances feature depends on this one, so it cannot be injected. */
  connect(writers: VolumeWriters): void {
    this.connected = writers;
  }

  async snapshot(reading: Reading, take: () => Promise<void>): Promise<void> {
    const { volume, signal } = reading;
    if (!this.isCopied(volume) || !this.mayFreeze(volume)) return take();
    if (!this.writers.isAttached(volume)) return this.frozen(reading, [], take);
    const { driver, spec } = this.mounts.usable(volume.pool);
    const draft = await driver.snapshots.draft?.(spec, { pool: spec, from: refOf(volume) }, signal);
    await this.frozenAfter(draft, reading, [], take);
  }

  async copy(reading: Reading, target: Disk & { readonly pool: string }, copy: () => Promise<void>): Promise<void> {
    const { volume, signal } = reading;
    if (volume.contentType === 'iso' || !this.mayFreeze(volume) || !this.writers.isAttached(volume)) return copy();
    const from = this.mounts.usable(volume.pool);
    const to = this.mounts.usable(target.pool);
    if (await copiesFromSnapshot(from, to)) return copy();
    const draft = await to.driver.snapshots.draft?.(to.spec, await copySource(from, refOf(volume), to), signal);
    await this.frozenAfter(draft, reading, [target], copy);
  }

  /** The instances that {@link together} would freeze now. It needs no lock. */
  writersOf(volumes: readonly StorageVolumeRecord[]): InstanceRecord[] {
    return volumes.filter((volume) => this.mayFreeze(volume)).flatMap((volume) => this.writers.writersOf(volume).here);
  }

  /** For copies of several volumes, each within its pool. No pool takes those at one instant. */
  together(reading: JointReading, targets: readonly Disk[], copy: () => Promise<void>): Promise<void> {
    return nested(
      reading.volumes,
      (volume, inner) => withDraft(this.mounts.usable(volume.pool), refOf(volume), reading.signal, inner),
      () => this.allFrozen(reading, targets, copy),
    );
  }

  get writers(): VolumeWriters {
    invariant(this.connected !== undefined, 'the instances feature is connected');
    return this.connected;
  }

  private isCopied({ pool, contentType }: StorageVolumeRecord): boolean {
    return contentType !== 'iso' && capabilitiesOf(this.mounts.usable(pool)).copiesSnapshots === true;
  }

  mayFreeze({ pool, config }: StorageVolumeRecord): boolean {
    return !isFalse(config['backups.quiesce'] || this.mounts.usable(pool).spec.config['volume.backups.quiesce']);
  }

  /** A schedule has no caller. */
  private warnOfPause({ caller, volume: { project, pool, name } }: Reading): void {
    const text = `The instances that write to volume ${quote(name)} are frozen until all of it is copied. ${PAUSE_ADVICE}`;
    if (caller?.warn === undefined) this.log.warn({ project, pool }, text);
    else caller.warn(text);
  }

  /** Without a draft, the writers are frozen for the whole copy. */
  private async frozenAfter(
    draft: Draft | undefined,
    reading: Reading,
    targets: readonly Disk[],
    work: () => Promise<void>,
  ): Promise<void> {
    if (draft === undefined && this.writers.writersOf(reading.volume).here.length > 0) this.warnOfPause(reading);
    try {
      await this.frozen(reading, targets, work);
    } finally {
      await draft?.release();
    }
  }

  private frozen({ volume, ...reading }: Reading, targets: readonly Disk[], work: () => Promise<void>): Promise<void> {
    return this.allFrozen({ ...reading, volumes: [volume], locked: [] }, targets, work);
  }

  /** Runs `work` while no instance of this member writes to the volumes. */
  async allFrozen(
    { caller, locked, unlocked = [], signal, ...reading }: JointReading,
    targets: readonly Disk[],
    work: () => Promise<void>,
  ): Promise<void> {
    const { newWriters } = this.locks;
    const volumes = reading.volumes.filter((volume) => this.mayFreeze(volume));
    const writersNow = (): InstanceRecord[] =>
      volumes.flatMap((volume) =>
        this.writers.writersOf(volume).here.filter(({ id }) => !(this.writers.isStarting(id) && newWriters.isQueued(volume, id))),
      );
    for (const { name } of volumes.filter((volume) => this.writers.writersOf(volume).areElsewhere))
      caller?.warn?.(`Instances of other members use volume ${quote(name)}, and were not frozen while it was read`);
    for (let isDone = false; !isDone;) {
      // A start either ends, or waits for the volume's lock to fill it.
      await until(() => !writersNow().some(({ id }) => this.writers.isStarting(id)), WRITER_WAIT_MS, POLL_MS, signal);
      const writers = [...locked, ...unlocked, ...writersNow()];
      const hold = { caller, writers, locked: locked.map(({ id }) => id), timeoutMs: WRITER_WAIT_MS, targets, signal };
      isDone = await this.writers.frozen(hold, async () => {
        const hasAll = writersNow().every(({ id }) => writers.some((held) => held.id === id));
        if (hasAll) await nested(volumes, (volume, inner) => newWriters.keptOut(volume, targets, inner), work);
        return hasAll;
      });
    }
  }
}

/** Whether the driver itself copies from a snapshot: by a clone within a pool, or by a stream between two of its pools. */
async function copiesFromSnapshot(from: UsablePool, to: UsablePool): Promise<boolean> {
  if (from.spec.name === to.spec.name) return from.driver.snapshots.canCapture(from.spec);
  return from.driver === to.driver && from.driver.backups !== undefined;
}
