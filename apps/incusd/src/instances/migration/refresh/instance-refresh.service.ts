import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { invalid, notFound } from '@incus/base/fault.js';
import {
  findInstanceSnapshot,
  insertInstanceSnapshot,
  listInstanceSnapshots,
  type NewInstanceSnapshot,
} from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import {
  findInstanceById,
  type InstanceRecord,
  patchInstanceConfig,
  setInstanceStateful,
} from '@incus/db/repositories/instances/instances.repository.js';
import { insertVolumeSnapshot } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import { getStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import type { Caller } from '../../../access/caller.js';
import { InstanceVolumeSnapshots } from '../../../storage/instance-volumes/instance-volume-snapshots.port.js';
import { StoreOf } from '../../../store.port.js';
import { eventOf } from '../../core/instance-events.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { adoptedConfig } from '../../core/own-identity.js';
import { snapshotEvent } from '../../listing/snapshot-render.js';
import { SpecBuilder } from '../../spec/spec-builder.js';
import type { DescribedVolume } from '../../../storage/migration/migration-index.js';
import { compareSnapshots } from '../../../storage/snapshots/compare-snapshots.js';
import { Snapshots } from '../../../storage/snapshots/snapshots.js';
import { InstanceSnapshotKind } from '../../snapshots/instance-snapshot-kind.js';
import { requireSnapshotsAllowed } from '@incus/db/repositories/admission/project-rules.js';
import { DiskSizes } from '../../guest/disk-sizes.js';
import { refuseDependentDisks } from '../../../storage/core/dependent-rules.js';
import { ChangeRunner } from '../../../changes/change-runner.js';
import type { JournalRecord } from '../../../changes/records.js';

/** A snapshot that a refreshed instance gets. */
export interface ArrivingSnapshot {
  readonly row: Omit<NewInstanceSnapshot, 'instanceId'>;
  readonly volume: DescribedVolume;
}

/**
 * Gives an instance the current files and snapshots of a source; its configuration stays. As in a snapshot restore, the old files are
 * kept until the rows are committed. `clear` and `replace` must be called inside the instance's turn.
 */
@Injectable()
export class InstanceRefresh {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(Snapshots) private readonly shared: Snapshots,
    @Inject(InstanceSnapshotKind) private readonly kind: InstanceSnapshotKind,
    @InstanceVolumeSnapshots private readonly snapshots: InstanceVolumeSnapshots,
    @Inject(DiskSizes) private readonly sizes: DiskSizes,
  ) {}

  /** Reads the instance again. @throws Fault `invalid` if it runs */
  target(id: number): InstanceRecord {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    if (instance === undefined) throw notFound('Instance not found');
    if (this.runtime.isRunning(id)) throw invalid('Instance is running');
    refuseDependentDisks(instance.devices, 'be refreshed', 'Make a new copy');
    return instance;
  }

  /** Removes the snapshots that the source does not have. @returns The names of the snapshots to transfer. */
  async clear(
    caller: Caller,
    instance: InstanceRecord,
    source: readonly Pick<NewInstanceSnapshot, 'name' | 'createdAt'>[],
    excludeOlder: boolean,
  ): Promise<readonly string[]> {
    const own = this.store.readNow((view) => listInstanceSnapshots(view, instance.id));
    // The migration protocol has the times of instance snapshots in seconds.
    const { missing, extra } = compareSnapshots(source, own, { excludeOlder, resolutionMs: 1000 });
    this.store.readNow((view) => requireSnapshotsAllowed(view, instance.project, missing.length));
    await this.shared.prepareRefresh(caller, this.kind, instance, extra);
    return missing.map(({ name }) => name);
  }

  /** @param receive Puts the new files and snapshots in place, as `ReceiveOrder.refresh` says; undoes itself on failure. */
  async replace(
    caller: Caller,
    instance: InstanceRecord,
    arriving: readonly ArrivingSnapshot[],
    receive: () => Promise<void>,
  ): Promise<void> {
    const volume = this.specs.volumeOf(instance);
    const generation = randomUUID();
    const records: JournalRecord[] = [
      { kind: 'instance-restore', volume, generation },
      ...arriving.map(({ row }) => ({ kind: 'instance-snapshot', volume, snapshot: row.name }) as const),
    ];
    const rows = async (tx: Tx): Promise<void> => {
      patchInstanceConfig(tx, instance.id, { 'volatile.uuid.generation': generation });
      // The saved state belongs to the replaced disk.
      await setInstanceStateful(tx, instance.id, false);
      const { id: volumeId } = getStorageVolume(tx, volume);
      for (const { row, volume: described } of arriving) {
        if (findInstanceSnapshot(tx, instance.id, row.name) !== undefined) continue;
        await insertInstanceSnapshot(tx, { ...row, instanceId: instance.id, config: adoptedConfig(row.config, instance.config) });
        await insertVolumeSnapshot(tx, { volumeId, name: row.name, ...described, createdAt: row.createdAt, expiresAt: undefined });
        tx.emit(snapshotEvent(caller, 'instance-snapshot-created', instance, row.name));
      }
      tx.emit(eventOf(caller, 'instance-updated', instance));
    };
    await this.changes.run([{ records, apply: receive, rows }, { apply: () => this.snapshots.requireCountedSize(volume) }]);
    await this.sizes.reconcileRoot(instance.id, { overrides: true });
  }
}
