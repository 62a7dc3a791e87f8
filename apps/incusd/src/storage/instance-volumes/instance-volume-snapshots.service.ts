import { Inject, Injectable } from '@nestjs/common';
import { Undo } from '@incus/base/undo.js';
import {
  deleteVolumeSnapshot,
  findVolumeSnapshot,
  insertVolumeSnapshot,
  listVolumeSnapshots,
  renameVolumeSnapshot,
  type StorageVolumeSnapshotRecord,
} from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import {
  findStorageVolume,
  getStorageVolume,
  insertStorageVolume,
  updateStorageVolume,
} from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import type { CopySource, SnapshotRef, VolumeRef, Fill } from '@incus/drivers/storage/contract/specs.js';
import { clock } from '../../core/clock.js';
import { InstanceLinks } from './instance-links.js';
import type { CopiedVolume, CopyOptions, CopyResult, InstanceVolumeSnapshots } from './instance-volume-snapshots.port.js';
import type { InstanceVolume } from './instance-volumes.port.js';
import { copySource, withDraft } from '../core/usable-pool.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { configOf, limitsOf } from './instance-volumes.service.js';
import { StoreOf } from '../../core/store.port.js';
import { requireCountedSize } from '../core/counted-size.js';
import { DependentSnapshots } from '../dependents/dependent-snapshots.js';
import { ifAnswering } from '../../core/stalls.js';

const refOf = (volume: InstanceVolume): VolumeRef => ({ type: volume.type, diskName: volume.key });
const snapshotRef = (volume: InstanceVolume, snapshot: string): SnapshotRef => ({ ...refOf(volume), snapshot });

/** Snapshots of instances' volumes: rows, copies on disk, links. */
@Injectable()
export class InstanceVolumeSnapshotsService implements InstanceVolumeSnapshots {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(InstanceLinks) private readonly links: InstanceLinks,
    @Inject(DependentSnapshots) readonly dependents: DependentSnapshots,
  ) {}

  async insertRow(tx: Tx, volume: InstanceVolume, snapshot: string, createdAt: string): Promise<void> {
    const { id, description, config } = getStorageVolume(tx, volume);
    await insertVolumeSnapshot(tx, { volumeId: id, name: snapshot, description, config, createdAt, expiresAt: undefined });
  }

  async renameRow(tx: Tx, volume: InstanceVolume, snapshot: string, newName: string): Promise<void> {
    const row = this.row(tx, volume, snapshot);
    if (row !== undefined) await renameVolumeSnapshot(tx, row.id, newName);
  }

  async removeRow(tx: Tx, volume: InstanceVolume, snapshot: string): Promise<void> {
    const row = this.row(tx, volume, snapshot);
    if (row !== undefined) await deleteVolumeSnapshot(tx, row.id);
  }

  async restoreRow(tx: Tx, volume: InstanceVolume, snapshot: string): Promise<void> {
    const row = this.row(tx, volume, snapshot);
    if (row !== undefined) await updateStorageVolume(tx, row.volumeId, row);
  }

  async copyRows(tx: Tx, source: CopiedVolume, target: InstanceVolume, snapshots: readonly string[]): Promise<void> {
    const from = getStorageVolume(tx, source.volume);
    const { config } = source.snapshot === undefined ? from : (findVolumeSnapshot(tx, from.id, source.snapshot) ?? from);
    const nodeId = this.mounts.memberId(tx);
    const createdAt = clock.timestamp();
    await insertStorageVolume(tx, { ...target, nodeId, contentType: from.contentType, description: '', createdAt, config });
    const { id } = getStorageVolume(tx, target);
    for (const row of listVolumeSnapshots(tx, from.id)) {
      if (snapshots.includes(row.name)) await insertVolumeSnapshot(tx, { ...row, volumeId: id });
    }
  }

  async exists(volume: InstanceVolume, snapshot: string): Promise<boolean> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    return (await driver.snapshots.list(spec, refOf(volume))).includes(snapshot);
  }

  async path(volume: InstanceVolume, snapshot: string): Promise<string> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    return driver.snapshots.activate(spec, snapshotRef(volume, snapshot));
  }

  async create(volume: InstanceVolume, snapshot: string, signal: AbortSignal, fill?: Fill): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    await Undo.run(async (undo) => {
      undo.add('remove the link', () => this.follow(volume));
      await driver.snapshots.create(spec, snapshotRef(volume, snapshot), signal, fill);
      undo.add('remove the snapshot', () => driver.snapshots.delete(spec, snapshotRef(volume, snapshot)));
      await this.follow(volume);
    });
  }

  withDraft(volume: InstanceVolume, signal: AbortSignal, work: () => Promise<void>): Promise<void> {
    return withDraft(this.mounts.usable(volume.pool), refOf(volume), signal, work);
  }

  async isAtomic(volume: InstanceVolume): Promise<boolean> {
    // A VM has its disk and its files in two volumes.
    if (volume.type !== 'container') return false;
    const { driver, spec } = this.mounts.usable(volume.pool);
    return driver.snapshots.areAtomic(spec);
  }

  async rename(volume: InstanceVolume, snapshot: string, newName: string): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    await driver.snapshots.rename(spec, snapshotRef(volume, snapshot), newName);
  }

  async remove(volume: InstanceVolume, snapshot: string): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    await driver.snapshots.delete(spec, snapshotRef(volume, snapshot));
    await this.follow(volume);
  }

  async restore(volume: InstanceVolume, snapshot: string, signal: AbortSignal): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    await driver.snapshots.restore(spec, snapshotRef(volume, snapshot), signal);
  }

  async requireCountedSize(volume: InstanceVolume): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    await requireCountedSize(this.store, { ...volume, config: configOf(volume, spec) }, driver.volumes.path(spec, refOf(volume)));
  }

  async finishRestore(volume: InstanceVolume): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    await driver.volumes.finishRestore(spec, refOf(volume));
  }

  async undoRestore(volume: InstanceVolume): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    await driver.volumes.undoRestore(spec, refOf(volume));
  }

  async copy(
    source: CopiedVolume,
    target: InstanceVolume,
    snapshots: readonly string[],
    { ownerUid, still, isDiskLater = false, signal }: CopyOptions,
  ): Promise<CopyResult> {
    const from = this.mounts.usable(source.volume.pool);
    const to = this.mounts.usable(target.pool);
    const sourceOf = (snapshot: string | undefined): Promise<CopySource> =>
      copySource(from, snapshot === undefined ? refOf(source.volume) : snapshotRef(source.volume, snapshot), to);
    return Undo.run(async (undo) => {
      undo.add('remove the link to the snapshots', () => this.follow(target));
      const content = await sourceOf(source.snapshot);
      const config = from.spec.storedVolume?.(refOf(source.volume))?.config;
      const copy = { ...refOf(target), config: configOf({ ...target, config }, to.spec) };
      const isWhole = (await to.driver.transfers.replicate?.(to.spec, copy, content, { snapshots, refresh: false, signal })) === true;
      const isDiskBlank = isDiskLater && !isWhole;
      // Inside `still`, because the source may fail to resume after the copy.
      const copied = (): void => undo.add('remove the volume', () => to.driver.volumes.delete(to.spec, refOf(target)));
      if (isWhole) copied();
      else if (isDiskBlank) await to.driver.volumes.copyWithBlankDisk(to.spec, copy, content, signal).then(copied);
      else await still(() => to.driver.volumes.copy(to.spec, copy, content, signal).then(copied));
      for (const snapshot of snapshots) {
        if (!isWhole) await to.driver.snapshots.create(to.spec, snapshotRef(target, snapshot), signal, await sourceOf(snapshot));
        undo.add('remove a snapshot', () => to.driver.snapshots.delete(to.spec, snapshotRef(target, snapshot)));
      }
      await to.driver.volumes.prepare(to.spec, refOf(target), ownerUid);
      await this.links.link(target, to.driver.volumes.path(to.spec, refOf(target)));
      undo.add('remove the link', () => this.links.unlink(target));
      await this.follow(target);
      return { isDiskBlank };
    });
  }

  async replace(
    source: CopiedVolume,
    target: InstanceVolume,
    snapshots: readonly string[],
    { ownerUid, still, signal }: CopyOptions,
  ): Promise<void> {
    const from = this.mounts.usable(source.volume.pool);
    const to = this.mounts.usable(target.pool);
    const sourceOf = (snapshot: string | undefined): Promise<CopySource> =>
      copySource(from, snapshot === undefined ? refOf(source.volume) : snapshotRef(source.volume, snapshot), to);
    await Undo.run(async (undo) => {
      undo.add('update the snapshot links', () => this.follow(target));
      const content = await sourceOf(source.snapshot);
      const copy = { ...refOf(target), config: limitsOf(target, to.spec) };
      const isWhole = (await to.driver.transfers.replicate?.(to.spec, copy, content, { snapshots, refresh: true, signal })) === true;
      for (const snapshot of snapshots) {
        if (!isWhole) await to.driver.snapshots.create(to.spec, snapshotRef(target, snapshot), signal, await sourceOf(snapshot));
        undo.add('remove a snapshot', () => to.driver.snapshots.delete(to.spec, snapshotRef(target, snapshot)));
      }
      const replaced = (): void => undo.add('restore the previous content', () => to.driver.volumes.undoRestore(to.spec, refOf(target)));
      if (isWhole) replaced();
      else await still(() => to.driver.volumes.replace(to.spec, refOf(target), content, signal).then(replaced));
      await to.driver.volumes.prepare(to.spec, refOf(target), ownerUid);
      await this.follow(target);
    });
  }

  async usageBytes(volume: InstanceVolume, snapshot: string): Promise<number | undefined> {
    // Any member shows the snapshots of a lost one.
    if (this.store.readNow((view) => findStorageVolume(view, { ...volume, nodeId: this.mounts.memberId(view) })) === undefined)
      return undefined;
    // A list of all instances must not fail for one pool.
    if (!this.mounts.isUsable(volume.pool)) return undefined;
    const { driver, spec } = this.mounts.usable(volume.pool);
    return ifAnswering(volume, () => driver.volumes.usageBytes(spec, snapshotRef(volume, snapshot)));
  }

  private row(view: View, volume: InstanceVolume, snapshot: string): StorageVolumeSnapshotRecord | undefined {
    return findVolumeSnapshot(view, getStorageVolume(view, volume).id, snapshot);
  }

  private async follow(volume: InstanceVolume): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    await this.links.followSnapshots(volume, driver.snapshots.directory(spec, refOf(volume)));
  }
}
