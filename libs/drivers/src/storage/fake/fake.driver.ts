import type { Fault } from '@incus/base/fault.js';
import { DIR } from '../dir/dir.driver.js';
import type { StorageDriver, StorageDriverDefinition } from '../driver.js';
import { FakeImages } from './fake-images.js';
import { FakePools } from './fake-pools.js';
import { FakeReplicas } from './fake-replicas.js';
import { FakeSnapshots } from './fake-snapshots.js';
import { type FakeStep, FakeSteps } from './fake-steps.js';
import { FakeTransfers } from './fake-transfers.js';
import { FakeVolumes } from './fake-volumes.js';

/** Replaces the `dir` driver without root. It has the same name, keys and paths, but sets no owners and mounts nothing. */
export class FakeStorageDriver implements StorageDriver {
  private readonly steps = new FakeSteps();
  readonly version = '1';
  readonly pools: FakePools;
  readonly volumes = new FakeVolumes(this.steps);
  readonly snapshots = new FakeSnapshots(this.steps);
  readonly images = new FakeImages(this.steps);
  readonly transfers = new FakeTransfers(this.steps);
  readonly replicas = new FakeReplicas();

  /** @param definition A different driver to stand in for. */
  constructor(readonly definition: StorageDriverDefinition = DIR) {
    this.pools = new FakePools(this.steps, definition);
  }

  /** The next call of this step fails. Several calls queue up. */
  failNext(step: FakeStep, fault: Fault): void {
    this.steps.failures.set(step, [...(this.steps.failures.get(step) ?? []), fault]);
  }

  /** Every call of this step takes at least so long, in milliseconds; an abort ends the wait. */
  setDelay(step: FakeStep, ms: number): void {
    this.steps.delaysMs.set(step, ms);
  }

  stop(): Promise<void> {
    return Promise.resolve();
  }
}
