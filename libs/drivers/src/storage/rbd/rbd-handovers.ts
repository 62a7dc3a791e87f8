import type { Handover, Receipt } from '../contract/handover.js';
import type { VolumeRef } from '../contract/specs.js';
import { snapshotsPath } from '../layout/volume-layout.js';
import { type OnProblem, reporting } from '../programs/programs.js';
import { readdir } from '../../host/lanes/files.js';
import { ifPresent } from '../../host/files/if-present.js';
import type { HeldImages } from './held-images.js';
import { SNAPSHOT } from './rbd-names.js';
import type { KnownSnapshots, RbdVolumes } from './rbd-volumes.js';

interface Arrival {
  receipt: Receipt | undefined;
}

const keyOf = ({ type, diskName }: VolumeRef): string => `${type}/${diskName}`;

/** Before an instance moves, its holder reads its locks, which it needs to drop them, and the next holder maps its images without a lock. */
export class RbdHandovers {
  private readonly arrivals = new Map<string, Arrival>();

  constructor(
    private readonly volumes: RbdVolumes,
    private readonly held: HeldImages,
    private readonly onProblem: OnProblem,
  ) {}

  prepare(volume: VolumeRef): Handover {
    const arrival: Arrival = { receipt: undefined };
    const inBackground = (what: string, work: () => Promise<void>): void =>
      void reporting(this.onProblem, `Failed to ${what} volume "${volume.diskName}"`, () => this.volumes.withLock(volume, work));
    inBackground('prepare the move of', async () => {
      if (this.volumes.ownerOf(volume) !== 'other') return void (await this.volumes.isHere(volume));
      if (await this.volumes.hasTraces(volume)) return;
      this.arrivals.set(keyOf(volume), arrival);
      for (const { image } of this.volumes.possibleParts(volume)) await this.held.map(image);
    });
    return {
      // Under the lock, so that no release removes the directories while they are read.
      receipt: () => this.volumes.withLock(volume, () => this.receiptOf(volume)),
      accept: (receipt) => void (arrival.receipt = receipt),
      end: () => {
        arrival.receipt = undefined;
        inBackground('unmap', async () => {
          if (this.arrivals.get(keyOf(volume)) !== arrival) return;
          this.forget(volume);
          await this.volumes.leave(volume);
        });
      },
    };
  }

  /** The caller holds the volume's lock. @returns undefined unless the mapped images are those of the receipt */
  use(volume: VolumeRef): KnownSnapshots | undefined {
    const receipt = this.arrivals.get(keyOf(volume))?.receipt;
    this.forget(volume);
    if (receipt === undefined || this.volumes.ownerOf(volume) !== 'this') return undefined;
    const known = new Map<string, readonly string[]>();
    for (const { image } of this.volumes.possibleParts(volume)) {
      const found = receipt.find(({ id }) => this.held.has(image) && id === this.held.idOf(image));
      if (found === undefined) return undefined;
      known.set(image, found.snapshots);
    }
    return known;
  }

  forget(volume: VolumeRef): void {
    this.arrivals.delete(keyOf(volume));
  }

  private async receiptOf(volume: VolumeRef): Promise<Receipt | undefined> {
    if (!(await this.volumes.isSettled(volume))) return undefined;
    const receipt: Receipt = [];
    for (const { trees, image } of this.volumes.possibleParts(volume)) {
      const names = (await ifPresent(readdir(snapshotsPath(trees.pool, volume)))) ?? [];
      receipt.push({ id: this.held.idOf(image), snapshots: names.map((name) => SNAPSHOT + name) });
    }
    return receipt;
  }
}
