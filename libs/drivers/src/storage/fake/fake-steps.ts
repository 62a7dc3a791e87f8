import { setTimeout as delay } from 'node:timers/promises';
import type { Fault } from '@incus/base/fault.js';

/** A step that a test can make fail or take long. */
export type FakeStep =
  | 'createPool'
  | 'deletePool'
  | 'mountPool'
  | 'createVolume'
  | 'createVolumeFromImage'
  | 'createVolumeFromCopy'
  | 'createSnapshot'
  | 'renameSnapshot'
  | 'deleteSnapshot'
  | 'restoreSnapshot'
  | 'replaceVolume'
  | 'renameVolume'
  | 'sendOver'
  | 'receiveOver'
  | 'deleteVolume';

/** The failures and delays that tests have asked for. */
export class FakeSteps {
  readonly failures = new Map<FakeStep, Fault[]>();
  readonly delaysMs = new Map<FakeStep, number>();

  async run(step: FakeStep, signal?: AbortSignal): Promise<void> {
    signal?.throwIfAborted();
    const ms = this.delaysMs.get(step);
    if (ms !== undefined) await delay(ms, undefined, signal === undefined ? {} : { signal });
    const fault = this.failures.get(step)?.shift();
    if (fault !== undefined) throw fault;
  }
}
