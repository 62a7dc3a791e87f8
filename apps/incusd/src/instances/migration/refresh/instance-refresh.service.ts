import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { invalid, notFound } from '@incus/base/fault.js';
import {
  insertInstanceSnapshot,
  listInstanceSnapshots,
  type NewInstanceSnapshot,
} from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import {
  findInstanceById,
  type InstanceRecord,
  patchInstanceConfig,
  setInstanceStateful,
  updateInstance,
} from '@incus/db/repositories/instances/instances.repository.js';
import { insertVolumeSnapshot } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import { getStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import type { Caller } from '../../../core/access/caller.js';
import { InstanceVolumeSnapshots } from '../../../storage/instance-volumes/instance-volume-snapshots.port.js';
import { StoreOf } from '../../../core/store.port.js';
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
import { ChangeRunner } from '../../../core/changes/change-runner.js';
import type { Step } from '../../../core/changes/step.js';
import type { Undo } from '@incus/base/undo.js';
import { coded } from '@incus/base/standard-refusal.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { LiveUpdate } from '../../update/live-update.service.js';
import { withRenames } from '../../core/renamed-references.js';
import type { RefreshPlan } from './refresh-planner.js';
import { asArrived } from '../../core/arriving-state.js';

/** A snapshot that a refreshed instance gets. */
export interface ArrivingSnapshot {
  readonly row: Omit<NewInstanceSnapshot, 'instanceId'>;
  readonly volume: DescribedVolume;
}

interface SnapshotPlan {
  /** The names of the snapshots to transfer. */
  readonly missing: readonly string[];
  readonly steps: readonly Step[];
}

/**
 * Gives an instance the current files and snapshots of a source, and the configuration of its plan. As in a snapshot restore, the old files and
 * snapshots are kept until the rows are committed. `planSnapshots` and `replace` must be called while holding the instance's lock.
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
    @Inject(LiveUpdate) private readonly live: LiveUpdate,
  ) {}

  /** A refresh that has waited behind the deletion of its target makes a new copy, like one that begins after it. */
  isDeleted(id: number): boolean {
    return this.store.readNow((view) => findInstanceById(view, id)) === undefined;
  }

  /** Reads the instance again. @throws Fault `invalid` if it runs */
  target(id: number): InstanceRecord {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    if (instance === undefined) throw notFound('Instance not found', coded('no-instance'));
    if (this.runtime.isRunning(id)) throw invalid('Instance is running', coded('instance-running'));
    refuseDependentDisks(instance.devices, 'be refreshed', 'Make a new copy');
    return instance;
  }

  /** @param source Undefined: the instance keeps its snapshots, and gets no others. @throws Fault */
  async planSnapshots(
    caller: Caller,
    instance: InstanceRecord,
    source: readonly Pick<NewInstanceSnapshot, 'name' | 'createdAt'>[] | undefined,
    excludeOlder: boolean,
  ): Promise<SnapshotPlan> {
    if (source === undefined) return { missing: [], steps: [] };
    const own = this.store.readNow((view) => listInstanceSnapshots(view, instance.id));
    const difference = compareSnapshots(source, own, { excludeOlder });
    const missing = difference.missing.map(({ name }) => name);
    this.store.readNow((view) => requireSnapshotsAllowed(view, instance.project, missing.length));
    return {
      missing,
      steps: await this.shared.planRefresh(caller, this.kind, instance, difference),
    };
  }

  /** @param receive Puts the new files and snapshots in place, as `ReceiveOrder.refresh` says; undoes itself on failure. */
  async replace(
    caller: Caller,
    { instance, refreshed, keys }: RefreshPlan,
    { steps }: SnapshotPlan,
    arriving: readonly ArrivingSnapshot[],
    receive: () => Promise<void>,
  ): Promise<void> {
    const volume = this.specs.volumeOf(instance);
    const after = refreshed ?? instance;
    const generation = randomUUID();
    const rows = async (tx: Tx): Promise<void> => {
      if (refreshed !== undefined)
        await updateInstance(tx, instance.id, effectiveProject(tx, instance.project, 'profiles'), withRenames(tx, instance, refreshed));
      patchInstanceConfig(tx, instance.id, { ...keys, 'volatile.uuid.generation': generation });
      // The saved state belongs to the replaced disk.
      await setInstanceStateful(tx, instance.id, false);
      const { id: volumeId } = getStorageVolume(tx, volume);
      for (const { row, volume: described } of arriving) {
        await insertInstanceSnapshot(tx, {
          ...asArrived(row, instance.type),
          instanceId: instance.id,
          config: adoptedConfig(row.config, after.config),
        });
        await insertVolumeSnapshot(tx, { volumeId, name: row.name, ...described, createdAt: row.createdAt, expiresAt: undefined });
        tx.emit(snapshotEvent(caller, 'instance-snapshot-created', instance, row.name));
      }
      tx.emit(eventOf(caller, 'instance-updated', instance));
    };
    // The disk of a VM arrives with the size of its source.
    const keepsSize = !INSTANCE_TYPES[instance.type].sharesKernel;
    const applyDevices = async (undo: Undo): Promise<void> => {
      if (refreshed === undefined) return;
      await this.live.apply(instance, refreshed, { keepsSize });
      undo.add('restore the previous NICs', () => this.live.apply(refreshed, instance, { keepsSize }));
    };
    const resize = async (undo: Undo): Promise<void> => {
      if (keepsSize) await this.live.resizeRoot(instance, after, undo);
      await this.snapshots.requireCountedSize(this.specs.volumeOf(after));
    };
    await this.changes.runFor({ kind: 'instance', action: 'restore', object: instance, caller }, [
      { apply: applyDevices },
      ...steps,
      { records: [{ kind: 'instance-restore', volume, generation }], apply: receive, rows },
      { apply: resize },
    ]);
    await this.sizes.reconcileRoot(instance.id, { overrides: true });
    if (refreshed !== undefined) await this.live.reattach(instance, refreshed);
  }
}
