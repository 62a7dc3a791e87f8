import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { isFalse, quote } from '@incus/api/values/go-text.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { StoreOf } from '../../core/store.port.js';
import { Captures, type PlacedVolume } from '../core/captures.js';
import { nested } from '../core/nested.js';
import { withDraft } from '../core/usable-pool.js';
import { refOf } from '../core/volume-names.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { VolumeInstants } from './volume-instants.js';

const ADVICE = 'Stop the instances that write to it, or accept a damaged database with backups.quiesce=false';

export interface StillReading {
  /** The caller has their locks. */
  readonly volumes: readonly StorageVolumeRecord[];
  /** An instance whose root volume is read too. The caller does not have its lock. */
  readonly root?: PlacedVolume & { readonly instance: InstanceRecord };
  readonly signal: AbortSignal;
}

interface Part extends PlacedVolume {
  /** Such as `Volume "data"`. */
  readonly shown: string;
  readonly quiesces: boolean;
  /** The instances that can write to it when they run. */
  readonly users: () => readonly InstanceRecord[];
  readonly isWrittenHere: boolean;
  readonly isWrittenElsewhere: boolean;
}

/** Gives a long read, such as an export, the data of one instant. The writers are frozen only while it is captured (decision 100). */
@Injectable()
export class StillReads {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeInstants) private readonly instants: VolumeInstants,
  ) {}

  /** @throws Fault `conflict` if the result of `read` would not be of one instant */
  async run(reading: StillReading, read: (captures: Captures) => Promise<void>): Promise<void> {
    const parts = this.partsOf(reading);
    const startsBefore = new Map(parts.map((part) => [part, startsOf(part)]));
    await using captures = new Captures(ADVICE);
    await this.capture(reading, parts, captures);
    await read(captures);
    const live = parts.filter((part) => part.quiesces && captures.find(part) === undefined);
    const written = live.find((part) => startsOf(part).some((start) => !startsBefore.get(part)?.includes(start)));
    if (written !== undefined)
      throw conflict(`${written.shown} came into use while it was read, so the result is not of one instant. Try again`, coded('in-use'));
  }

  private async capture({ volumes, root, signal }: StillReading, parts: readonly Part[], captures: Captures): Promise<void> {
    const captured: Part[] = [];
    for (const part of parts) if (await needsCapture(part)) captured.push(part);
    const take = async (): Promise<void> => {
      for (const part of captured) await captures.take(part, signal);
    };
    const [only, ...others] = captured;
    const isAtomic = only !== undefined && others.length === 0 && (await only.pool.driver.snapshots.areAtomic(only.pool.spec));
    if (isAtomic || !captured.some((part) => part.quiesces && part.isWrittenHere)) return take();
    const unlocked = root !== undefined && quiesces(root.instance) ? [root.instance] : [];
    await nested(
      captured,
      ({ pool, ref }, inner) => withDraft(pool, ref, signal, inner),
      () => this.instants.allFrozen({ caller: undefined, volumes, locked: [], unlocked, signal }, [], take),
    );
  }

  private partsOf({ volumes, root }: StillReading): Part[] {
    const { writers } = this.instants;
    const parts = volumes.map((volume): Part => {
      const { here, areElsewhere } = writers.writersOf(volume);
      return {
        pool: this.mounts.usable(volume.pool),
        ref: refOf(volume),
        shown: `Volume ${quote(volume.name)}`,
        quiesces: this.instants.mayFreeze(volume),
        users: () => writers.usersOf(volume),
        isWrittenHere: here.length > 0,
        isWrittenElsewhere: areElsewhere,
      };
    });
    if (root === undefined) return parts;
    const { instance, pool, ref } = root;
    const ofRoot: Part = {
      pool,
      ref,
      shown: `Instance ${quote(instance.name)}`,
      quiesces: quiesces(instance),
      users: () => this.store.readNow((view) => [findInstanceById(view, instance.id)].filter((found) => found !== undefined)),
      isWrittenHere: writers.runsOrStarts(instance),
      isWrittenElsewhere: false,
    };
    return [ofRoot, ...parts];
  }
}

const quiesces = ({ expandedConfig }: InstanceRecord): boolean => !isFalse(expandedConfig['backups.quiesce']);

/** Each start and each new user adds a text. */
const startsOf = (part: Part): string[] => part.users().map(({ id, lastUsedAt }) => `${id} ${lastUsedAt}`);

/** A copy is made only of data that is being written. @throws Fault `conflict` if it would be torn too */
async function needsCapture({ pool: { driver, spec }, ref, ...part }: Part): Promise<boolean> {
  await driver.volumes.activate(spec, ref);
  if (await driver.snapshots.canCapture(spec)) return part.users().length > 0;
  if (!part.quiesces || !(part.isWrittenHere || part.isWrittenElsewhere)) return false;
  if (!part.isWrittenElsewhere && driver.snapshots.captureByCopy !== undefined) return true;
  const cause = `${part.shown} is in use, and pool ${quote(spec.name)} cannot read it at one instant`;
  throw conflict(`${cause}. ${ADVICE}. A copy of one of its snapshots can be read instead`, coded('in-use'));
}
