import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { dependentDisks } from '@incus/api/devices/devices.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { splitSnapshotName } from '@incus/api/values/names.js';
import { volumeDisks } from '@incus/db/repositories/admission/disk-volumes.js';
import { volumeNameOf } from '@incus/api/devices/disk-source.js';
import { type Dependent, type DependentOwner, withoutDependentKey } from '@incus/db/repositories/storage/dependent-volumes.js';
import { getStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { DependentBackupConfig } from '@incus/drivers/documents/backup-index.js';
import { dependentLayout } from '@incus/drivers/image/backup/backup-layout.js';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';
import type { Caller } from '../../core/access/caller.js';
import { StoreOf } from '../../core/store.port.js';
import { type StillReading, StillReads } from '../custom-volumes/still-reads.js';
import { type ArchivedVolume, type PackedVolume, unpackVolume } from '../exports/volume-archive.js';
import type { PackOrder } from '../exports/export-kind.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { layoutOf } from '../volume-exports/volume-export-kind.js';
import { describeVolume } from '../volume-exports/volume-export-render.js';
import { type ImportedVolume, VolumeImportService } from '../volume-exports/volume-import.service.js';
import { refOf } from '../core/volume-names.js';
import { type ArrivingVolume, freePlaceOf } from './dependent-arrivals.js';
import { DependentLocks, type Owner } from './dependent-locks.js';
import type { Fill } from '@incus/drivers/storage/contract/specs.js';

export interface PackedDependents {
  readonly described: readonly DependentBackupConfig[];
  readonly archived: readonly ArchivedVolume[];
  /** Gives `packVolume` these volumes and the root volume of their instance at one instant. */
  readonly atInstant: (root: NonNullable<StillReading['root']>, signal: AbortSignal) => PackedVolume['atInstant'];
}

export interface ImportedDependent extends ImportedVolume {
  readonly device: string;
}

export function describeDependent(
  view: View,
  memberId: number,
  volume: StorageVolumeRecord,
  withSnapshots: boolean,
): DependentBackupConfig {
  const { description, name, driver, status, locations } = getStoragePool(view, memberId, volume.pool);
  const shown = { ...volume, config: { ...volume.config, dependent: 'true' } };
  return {
    pool: { config: {}, description, name, driver, used_by: [], status, locations: [...locations] },
    ...describeVolume(view, shown, withSnapshots),
  };
}

const deviceOf = ({ config }: DescribedBackup, pool: string, name: string): string | undefined =>
  dependentDisks(config.container.expandedDevices).find(([, disk]) => disk['pool'] === pool && volumeNameOf(disk) === name)?.[0];

/** A disk whose volume is not in the file becomes an ordinary one. Otherwise an existing volume would be deleted with the instance. */
export function withoutAbsentDependents(backup: DescribedBackup): DescribedBackup {
  const { container, dependents = [] } = backup.config;
  const present = new Set(dependents.map(({ pool, volume }) => deviceOf(backup, pool.name, volume.name)));
  const ordinary = dependentDisks(container.devices)
    .filter(([device]) => !present.has(device))
    .map(([device, disk]): [string, ConfigMap] => [device, withoutDependentKey(disk)]);
  const devices = { ...container.devices, ...Object.fromEntries(ordinary) };
  return { ...backup, config: { ...backup.config, container: { ...container, devices } } };
}

/** Dependent volumes in the export of their instance, in the format of Incus: below `backup/DEVICE`. */
@Injectable()
export class DependentArchives {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(DependentLocks) private readonly locks: DependentLocks,
    @Inject(VolumeImportService) private readonly imports: VolumeImportService,
    @Inject(StillReads) private readonly reads: StillReads,
  ) {}

  /** Their snapshots do not change until `pack` ends. */
  packing(owner: Owner, { withSnapshots, rootOnly }: PackOrder, pack: (dependents: PackedDependents) => Promise<void>): Promise<void> {
    const packAll = async (dependents: readonly Dependent[]): Promise<void> => {
      const packed = [];
      for (const dependent of dependents) packed.push(await this.packed(dependent, withSnapshots));
      const volumes = dependents.map(({ volume }) => volume);
      await pack({
        described: packed.map(({ described }) => described),
        archived: packed.map(({ archived }) => archived),
        atInstant: (root, signal) => (read) => this.reads.run({ volumes, root, signal }, read),
      });
    };
    return rootOnly === true ? packAll([]) : this.locks.hold(owner, { onlyReads: true }, packAll);
  }

  /** @param instance The new instance: its disks say where the volumes go. The volume of a disk that it lacks is left out. @throws Fault */
  plan(view: View, caller: Caller, backup: DescribedBackup, instance: DependentOwner): ImportedDependent[] {
    const { dependents = [] } = backup.config;
    const disks = volumeDisks(instance.devices);
    return dependents.flatMap(({ pool, ...config }) => {
      const device = deviceOf(backup, pool.name, config.volume.name);
      if (device === undefined)
        throw invalid(`Dependent volume ${quote(config.volume.name)} of the backup is not attached to its instance`);
      const disk = disks.find(([name]) => name === device);
      if (disk === undefined) return [];
      const place = freePlaceOf(view, instance, disk);
      const snapshots = config.snapshots.map(({ name }) => splitSnapshotName(name).snapshot ?? name);
      const described = { ...backup, type: 'custom', backend: pool.driver, snapshots, config };
      return [{ ...this.imports.plan(view, caller, place.pool, described, place.name), device }];
    });
  }

  arriving({ device, backup, volume, snapshots }: ImportedDependent, file: string, signal: AbortSignal): ArrivingVolume {
    const archive = { file, optimized: backup.optimized, layout: dependentLayout(layoutOf(volume), device), snapshots: backup.snapshots };
    return { volume, snapshots, make: (undo) => unpackVolume(archive, this.imports.restored(volume, undo, signal), signal) };
  }

  filled({ volume }: ImportedDependent, fill: Fill, signal: AbortSignal): ArrivingVolume {
    return { volume, snapshots: [], make: (undo) => this.imports.restored(volume, undo, signal).create(fill) };
  }

  private async packed({ device, volume }: Dependent, withSnapshots: boolean) {
    const usable = this.mounts.usable(volume.pool);
    const described = this.store.readNow((view) => describeDependent(view, this.mounts.memberId(view), volume, withSnapshots));
    await usable.driver.volumes.activate(usable.spec, refOf(volume));
    const snapshots = described.volume_snapshots.map(({ name }) => name);
    return { described, archived: { pool: usable, ref: refOf(volume), layout: dependentLayout(layoutOf(volume), device), snapshots } };
  }
}
