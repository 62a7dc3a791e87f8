import { Inject, Injectable } from '@nestjs/common';
import { invariant } from '@incus/base/invariant.js';
import { isFalse, quote } from '@incus/api/values/go-text.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../core/access/caller.js';
import type { Disk } from '../../core/stalls.js';
import { capabilitiesOf, copySource } from '../core/usable-pool.js';
import { refOf } from '../core/volume-names.js';
import type { VolumeWriters } from '../core/volume-writers.port.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { Log } from '../../core/log.js';
import { until } from '../../core/deadline.js';
import { VolumeLocks } from './volume-locks.js';

/** A writer may be starting, stopping or taking a snapshot of its own. */
const WRITER_WAIT_MS = 60_000;
const POLL_MS = 50;
const PAUSE_ADVICE = 'With backups.quiesce=false on the volume they run on, which can damage a database in the snapshot';

interface Reading {
  readonly caller: Caller | undefined;
  readonly volume: StorageVolumeRecord;
  readonly signal: AbortSignal;
}

/** Reads a custom volume at one instant where its pool cannot. Call it while holding the volume's lock, and no lock of an instance. */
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
    if (draft === undefined && this.mayTear(volume)) this.warnOfPause(reading);
    try {
      await this.frozen(reading, [], take);
    } finally {
      await draft?.release();
    }
  }

  /** Without a draft the writers would be frozen for the whole copy, so it only warns then. */
  async copy(reading: Reading, target: Disk & { readonly pool: string }, copy: () => Promise<void>): Promise<void> {
    const { caller, volume, signal } = reading;
    if (!this.isCopied(volume) || !this.writers.isAttached(volume)) return copy();
    const to = this.mounts.usable(target.pool);
    const source = await copySource(this.mounts.usable(volume.pool), refOf(volume), to);
    const draft = this.mayFreeze(volume) ? await to.driver.snapshots.draft?.(to.spec, source, signal) : undefined;
    if (draft === undefined) {
      this.warnIfWritten(caller, volume);
      return copy();
    }
    try {
      await this.frozen(reading, [target], copy);
    } finally {
      await draft.release();
    }
  }

  /** For a reader that freezes nothing. It needs no lock. */
  warnIfWritten(caller: Caller | undefined, volume: StorageVolumeRecord): void {
    if (this.mayTear(volume))
      caller?.warn?.(
        `Volume ${quote(volume.name)} is read while it is in use, which can damage a database in the result. Use a snapshot of it`,
      );
  }

  private get writers(): VolumeWriters {
    invariant(this.connected !== undefined, 'the instances feature is connected');
    return this.connected;
  }

  private isCopied({ pool, contentType }: StorageVolumeRecord): boolean {
    return contentType !== 'iso' && capabilitiesOf(this.mounts.usable(pool)).copiesSnapshots === true;
  }

  private mayTear(volume: StorageVolumeRecord): boolean {
    if (!this.isCopied(volume)) return false;
    const { here, areElsewhere } = this.writers.writersOf(volume);
    return here.length > 0 || areElsewhere;
  }

  private mayFreeze({ pool, config }: StorageVolumeRecord): boolean {
    return !isFalse(config['backups.quiesce'] || this.mounts.usable(pool).spec.config['volume.backups.quiesce']);
  }

  /** A schedule has no caller. */
  private warnOfPause({ caller, volume: { project, pool, name } }: Reading): void {
    const text = `The instances that write to volume ${quote(name)} are frozen until all of it is copied. ${PAUSE_ADVICE}`;
    if (caller?.warn === undefined) this.log.warn({ project, pool }, text);
    else caller.warn(text);
  }

  private async frozen({ caller, volume, signal }: Reading, targets: readonly Disk[], work: () => Promise<void>): Promise<void> {
    const { newWriters } = this.locks;
    const writersNow = (): InstanceRecord[] =>
      this.writers.writersOf(volume).here.filter(({ id }) => !(this.writers.isStarting(id) && newWriters.isQueued(volume, id)));
    if (this.writers.writersOf(volume).areElsewhere)
      caller?.warn?.(`Instances of other members use volume ${quote(volume.name)}, and were not frozen while it was read`);
    for (let isDone = false; !isDone; ) {
      // A start either ends, or waits for the volume's lock to fill it.
      await until(() => !writersNow().some(({ id }) => this.writers.isStarting(id)), WRITER_WAIT_MS, POLL_MS, signal);
      const writers = writersNow();
      isDone = await this.writers.frozen({ caller, writers, timeoutMs: WRITER_WAIT_MS, targets }, async () => {
        const hasAll = writersNow().every(({ id }) => writers.some((held) => held.id === id));
        if (hasAll) await newWriters.keptOut(volume, targets, work);
        return hasAll;
      });
    }
  }
}
