import { Injectable } from '@nestjs/common';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import { rootVolumeOf } from '../../instances/core/root-volume.js';
import { Log } from '../../core/log.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../core/store.port.js';
import { LastingFailure } from './lasting-failure.js';

const EVERY_MS = 300_000;
/** For each pool in one round. A measurement may start a program. */
const AT_MOST = 5;

/** The root disk of a running instance. */
export interface RootDisk {
  readonly id: number;
  readonly pool: string;
  /** Undefined: not measured yet, or the pool does not count it. */
  bytes: number | undefined;
  /** By `performance.now`. */
  dueMs: number;
}

/** Asks the pools how much of the root disks is in use: rarely, and one question at a time for each pool, so one that hangs stops no other. */
@Injectable()
export class RootDiskUsage {
  private readonly asked = new Set<string>();
  private readonly failures = new Map<string, LastingFailure>();

  constructor(
    @StoreOf private readonly store: Store,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Log private readonly log: Log,
  ) {}

  /** Updates the disks that have waited longest, in the background. */
  refresh(disks: readonly RootDisk[]): void {
    const nowMs = performance.now();
    const silent = new Set(lanes.silent.filter(({ kind }) => kind === 'pool').map(({ name }) => name));
    // The history shows a gap, and not an old figure.
    for (const disk of disks) if (silent.has(disk.pool) && disk.dueMs <= nowMs) disk.bytes = undefined;
    const due = disks
      .filter(({ pool, dueMs }) => dueMs <= nowMs && !silent.has(pool) && !this.asked.has(pool))
      .sort((a, b) => a.dueMs - b.dueMs);
    for (const pool of new Set(due.map((disk) => disk.pool)))
      void this.askPool(pool, due.filter((disk) => disk.pool === pool).slice(0, AT_MOST));
  }

  private async askPool(pool: string, disks: readonly RootDisk[]): Promise<void> {
    const failure = this.failures.get(pool) ?? new LastingFailure(this.log, 'could not measure root disks for the usage history', { pool });
    this.failures.set(pool, failure);
    this.asked.add(pool);
    for (const disk of disks) {
      disk.bytes = await failure.attempt(() => this.measure(disk.id));
      disk.dueMs = performance.now() + EVERY_MS;
    }
    this.asked.delete(pool);
  }

  private async measure(id: number): Promise<number | undefined> {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    return instance === undefined ? undefined : this.volumes.usageBytes(rootVolumeOf(instance));
  }
}
