import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { conflict } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { Capture, Snapshots } from '../contract/snapshots.js';
import type { CopySource, Fill, PoolSpec, SnapshotRef, VolumeRef } from '../contract/specs.js';
import { snapshotPath, snapshotsPath, sourcePath, volumePath } from '../layout/volume-layout.js';
import { copySmallTree } from '../../host/lanes/copy-tree.js';
import { rename, rm } from '../../host/lanes/files.js';
import type { FakeSteps } from './fake-steps.js';
import { exchange, exists, filled, listSnapshots } from './fake-trees.js';

export class FakeSnapshots implements Snapshots {
  readonly directory = snapshotsPath;
  readonly path = snapshotPath;
  readonly list = listSnapshots;

  constructor(private readonly steps: FakeSteps) {}

  activate(pool: PoolSpec, snapshot: SnapshotRef): Promise<string> {
    return Promise.resolve(snapshotPath(pool, snapshot));
  }

  async create(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal, source?: CopySource | Fill): Promise<void> {
    await this.steps.run('createSnapshot', signal);
    const path = snapshotPath(pool, snapshot);
    if (await exists(path)) throw conflict(`Snapshot path "${path}" already exists`, coded('name-taken'));
    if (typeof source === 'function') return await filled(path, source);
    await copySmallTree(source === undefined ? volumePath(pool, snapshot) : sourcePath(source), path);
  }

  areAtomic(): Promise<boolean> {
    return Promise.resolve(false);
  }

  capture(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  async captureByCopy(pool: PoolSpec, volume: VolumeRef, signal: AbortSignal): Promise<Omit<Capture, 'disk'>> {
    await this.steps.run('createSnapshot', signal);
    const path = join(pool.path, `.capture-${randomUUID()}`);
    await copySmallTree(volumePath(pool, volume), path);
    return { path, release: () => rm(path, { recursive: true, force: true }) };
  }

  canCapture(): Promise<boolean> {
    return Promise.resolve(false);
  }

  async rename(pool: PoolSpec, from: SnapshotRef, newName: string): Promise<void> {
    await this.steps.run('renameSnapshot');
    await rename(snapshotPath(pool, from), snapshotPath(pool, { ...from, snapshot: newName }));
  }

  rewrite(pool: PoolSpec, snapshot: SnapshotRef, work: (directory: string) => Promise<void>): Promise<void> {
    return work(snapshotPath(pool, snapshot));
  }

  async delete(pool: PoolSpec, snapshot: SnapshotRef): Promise<void> {
    await this.steps.run('deleteSnapshot');
    await rm(snapshotPath(pool, snapshot), { recursive: true, force: true });
    if ((await listSnapshots(pool, snapshot)).length === 0) await rm(snapshotsPath(pool, snapshot), { recursive: true, force: true });
  }

  async restore(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal): Promise<void> {
    await this.steps.run('restoreSnapshot', signal);
    await exchange(volumePath(pool, snapshot), snapshotPath(pool, snapshot));
  }
}
