import { faultFrom } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import type { Capture } from '@incus/drivers/storage/contract/snapshots.js';
import type { VolumeRef } from '@incus/drivers/storage/contract/specs.js';
import type { UsablePool } from './usable-pool.js';

/** A volume of any type, in its pool. */
export interface PlacedVolume {
  readonly pool: UsablePool;
  readonly ref: VolumeRef;
}

const pathOf = ({ pool: { driver, spec }, ref }: PlacedVolume): string => driver.volumes.path(spec, ref);

/** Temporary snapshots for a long read. Where a pool has none, they are copies. */
export class Captures implements AsyncDisposable {
  private readonly taken = new Map<string, Omit<Capture, 'disk'>>();

  /** @param advice What the user can do if the pool has no room for a copy. */
  constructor(private readonly advice: string) {}

  async take(volume: PlacedVolume, signal: AbortSignal): Promise<void> {
    const { driver, spec } = volume.pool;
    const capture =
      (await driver.snapshots.capture(spec, volume.ref, signal)) ??
      (await driver.snapshots.captureByCopy?.(spec, volume.ref, signal).catch((error: unknown) => {
        signal.throwIfAborted();
        throw faultFrom(`Data that is in use is read from a temporary copy. ${this.advice}. Pool "${spec.name}" could not make one`, error);
      }));
    invariant(capture !== undefined, 'the pool can capture or copy');
    this.taken.set(pathOf(volume), capture);
  }

  /** Undefined if it was not captured. */
  find(volume: PlacedVolume): string | undefined {
    return this.taken.get(pathOf(volume))?.path;
  }

  /** That of its capture, or else its own. */
  directoryOf(volume: PlacedVolume): string {
    return this.find(volume) ?? pathOf(volume);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.taken.values()].map((capture) => capture.release()));
  }
}
