import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { requireSnapshotsAllowed } from '@incus/db/repositories/admission/project-rules.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { attachmentsOf } from '@incus/db/repositories/storage/volume-attachments.js';
import type { Store, View } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { StoreOf } from '../../core/store.port.js';
import type { StoredSnapshot } from '../../storage/snapshots/snapshot-kind.js';
import { Snapshots } from '../../storage/snapshots/snapshots.js';
import { VolumeSnapshotKind } from '../../storage/volume-snapshots/volume-snapshot-kind.js';
import { VolumeSnapshotsService } from '../../storage/volume-snapshots/volume-snapshots.service.js';
import { DataPlacesOf } from '../core/data-places.port.js';
import { GATE_LIFE_MS } from '../ports/update-gates.js';

/** What an instance can write beside its root disk. */
export interface WrittenData {
  /** A rollback can restore these. */
  readonly volumes: readonly StorageVolumeRecord[];
  /** The other volumes, and the host paths. */
  readonly uncovered: readonly { readonly title: string; readonly isExcluded: boolean }[];
}

export const volumeTitle = ({ pool, name }: StorageVolumeRecord): string => `volume ${pool}/${name}`;

/** The names follow from the generation ID of the update, which its journal record has. */
export function trialSnapshots(generation: string): Readonly<Record<'before' | 'rescue', string>> {
  const id = generation.slice(0, 8);
  return { before: `before-update-${id}`, rescue: `rolled-back-${id}` };
}

/** Takes the volumes of an instance back with its root disk. Must be called while holding the instance's lock. */
@Injectable()
export class TrialVolumes {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(Snapshots) private readonly snapshots: Snapshots,
    @Inject(VolumeSnapshotKind) private readonly kind: VolumeSnapshotKind,
    @Inject(VolumeSnapshotsService) private readonly restores: VolumeSnapshotsService,
    @DataPlacesOf private readonly dataPlacesOf: DataPlacesOf,
  ) {}

  writtenBy(instance: InstanceRecord): WrittenData {
    return this.store.readNow((view) => {
      const places = this.dataPlacesOf(view, [instance]);
      const all = places.volumes.filter(isWritten);
      const own = all.filter(
        ({ volume, mounts, isExcluded }) => !isExcluded && !mounts.some((one) => one.isDependent) && isOnlyUser(view, instance, volume),
      );
      const covered = allowsSnapshots(
        view,
        own.map(({ volume }) => volume),
      )
        ? own
        : [];
      const others = [
        ...all.filter((place) => !covered.includes(place)).map(({ volume, isExcluded }) => ({ title: volumeTitle(volume), isExcluded })),
        ...places.paths.filter(isWritten).map(({ name, isExcluded }) => ({ title: `host path ${name}`, isExcluded })),
      ];
      return { volumes: covered.map(({ volume }) => volume), uncovered: others };
    });
  }

  /** The instance must be stopped. */
  async save(volumes: readonly StorageVolumeRecord[], generation: string, signal: AbortSignal): Promise<void> {
    for (const volume of volumes) await this.take(volume, trialSnapshots(generation).before, signal);
  }

  /**
   * It first keeps what the new version has written. Safe to repeat.
   * @param hasRunOn The new version was running when the daemon came back. Once its gate has opened, the volumes and their snapshots stay.
   */
  async restore(instance: InstanceRecord, generation: string, hasRunOn: boolean): Promise<void> {
    const { before, rescue } = trialSnapshots(generation);
    for (const { volume, snapshot } of this.saved(instance, before)) {
      const hasOpened = hasRunOn && clock.nowMs() - Date.parse(snapshot.createdAt) > GATE_LIFE_MS;
      if (hasOpened || !this.store.readNow((view) => isOnlyUser(view, instance, volume))) continue;
      if (this.find(volume, rescue) === undefined) await this.take(volume, rescue, new AbortController().signal);
      await this.restores.restoreForStopped(volume, before, instance.id);
      await this.snapshots.remove(undefined, this.kind, volume, snapshot);
    }
  }

  /** For an update whose new version has not written to them, or stays. Safe to repeat. */
  async release(instance: InstanceRecord, generation: string): Promise<void> {
    for (const { volume, snapshot } of this.saved(instance, trialSnapshots(generation).before))
      await this.snapshots.remove(undefined, this.kind, volume, snapshot);
  }

  private saved(instance: InstanceRecord, name: string): { volume: StorageVolumeRecord; snapshot: StoredSnapshot }[] {
    const volumes = this.store.readNow((view) => this.dataPlacesOf(view, [instance]).volumes);
    return volumes.flatMap(({ volume }) => {
      const snapshot = this.find(volume, name);
      return snapshot === undefined ? [] : [{ volume, snapshot }];
    });
  }

  private find({ id }: StorageVolumeRecord, name: string): StoredSnapshot | undefined {
    return this.store.readNow((view) => this.kind.list(view, id)).find((snapshot) => snapshot.name === name);
  }

  private take(volume: StorageVolumeRecord, name: string, signal: AbortSignal): Promise<void> {
    const wanted = { name, expiresAt: undefined, stateful: false };
    return this.kind.exclusive(volume, (now) => this.snapshots.takeLocked(undefined, this.kind, now, wanted, signal));
  }
}

const isWritten = ({ mounts }: { readonly mounts: readonly { readonly isWritable: boolean }[] }): boolean =>
  mounts.some(({ isWritable }) => isWritable);

const isOnlyUser = (view: View, { id, nodeId }: InstanceRecord, volume: StorageVolumeRecord): boolean =>
  (volume.nodeId ?? nodeId) === nodeId && attachmentsOf(view, volume).every(({ instance }) => instance.id === id);

/** A rollback takes a second snapshot of each. */
function allowsSnapshots(view: View, volumes: readonly StorageVolumeRecord[]): boolean {
  try {
    requireSnapshotsAllowed(view, volumes[0]?.project ?? '', 2 * volumes.length);
    return true;
  } catch (error) {
    if (error instanceof Fault) return false;
    throw error;
  }
}
