import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, notFound } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { checkSnapshotName } from '@incus/api/values/names.js';
import {
  deleteInstanceSnapshot,
  insertInstanceSnapshot,
  listExpiringSnapshots,
  listInstanceSnapshots,
  renameInstanceSnapshot,
} from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { InstanceVolumeSnapshots } from '../../storage/instance-volumes/instance-volume-snapshots.port.js';
import { StoreOf } from '../../core/store.port.js';
import { instanceOwner } from '../../storage/core/owner-key.js';
import type {
  ExpiringSnapshot,
  OwnSchedule,
  SnapshotChange,
  SnapshotKind,
  StoredSnapshot,
  WantedSnapshot,
} from '../../storage/snapshots/snapshot-kind.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { SavedMemory } from '../guest/saved-state.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { WriterHolds } from './writer-holds.js';
import { snapshotEvent } from '../listing/snapshot-render.js';
import { Undo } from '@incus/base/undo.js';
import { coded } from '@incus/base/standard-refusal.js';
import { dependentDisks } from '@incus/api/devices/devices.js';
import { valuesOnMember } from '@incus/db/repositories/instances/instances-by-key.js';
import type { JournalRecord } from '../../core/changes/records.js';
import type { InstanceVolume } from '../../storage/instance-volumes/instance-volumes.port.js';
import { withRenames } from '../core/renamed-references.js';

/** The parts of a snapshot that are specific to instances. */
@Injectable()
export class InstanceSnapshotKind implements SnapshotKind<InstanceRecord> {
  readonly texts = { take: 'Snapshotting instance', expire: 'Cleaning up expired instance snapshots' };
  readonly key = instanceOwner;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(WriterHolds) private readonly holds: WriterHolds,
    @Inject(SavedMemory) private readonly memory: SavedMemory,
    @InstanceVolumeSnapshots private readonly volumes: InstanceVolumeSnapshots,
  ) {}

  owner(view: View, id: number): InstanceRecord {
    const instance = findInstanceById(view, id);
    if (instance === undefined) throw notFound('Instance not found', coded('no-instance'));
    return instance;
  }

  shown({ project, name }: InstanceRecord): string {
    return `${project}/${name}`;
  }

  config(instance: InstanceRecord): ConfigMap {
    return instance.expandedConfig;
  }

  volume(instance: InstanceRecord): InstanceVolume {
    return this.specs.volumeOf(instance);
  }

  exclusive<T>({ id }: InstanceRecord, work: (now: InstanceRecord) => Promise<T>): Promise<T> {
    return this.runtime.exclusive(id, 'snapshot', () => work(this.store.readNow((view) => this.owner(view, id))));
  }

  record(instance: InstanceRecord, snapshot: string): JournalRecord<'instance-snapshot'> {
    return { kind: 'instance-snapshot', volume: this.volume(instance), snapshot };
  }

  async withRecords(
    instance: InstanceRecord,
    change: SnapshotChange,
    work: (records: readonly JournalRecord[]) => Promise<void>,
  ): Promise<void> {
    const [volume, { name: snapshot, newName }] = [this.volume(instance), change];
    const own: JournalRecord =
      newName === undefined ? this.record(instance, snapshot) : { kind: 'instance-snapshot-rename', volume, snapshot, newName };
    if (change.action !== 'take') await this.runtime.exports.requireEnded(instance.id);
    return this.volumes.dependents.during(instance, change, (others) => work([own, ...others]));
  }

  checkName(_instance: InstanceRecord, name: string): void {
    checkSnapshotName(name);
  }

  checkTaking(instance: InstanceRecord, { stateful }: WantedSnapshot): void {
    if (!stateful) return;
    if (!isTrue(instance.expandedConfig['migration.stateful'])) {
      throw new Fault('invalid', 'Stateful snapshots require that the instance has migration.stateful be set to true');
    }
    this.memory.requireForSnapshot(instance);
    if (!this.runtime.isRunning(instance.id))
      throw new Fault('invalid', 'The instance does not run. Start it, or take a stateless snapshot');
  }

  nameTaken(instance: InstanceRecord, name: string, change: 'take' | 'rename'): Fault {
    const full = `${instance.name}/${name}`;
    return conflict(change === 'take' ? `Snapshot ${quote(full)} already exists` : `Name '${full}' already in use`, coded('name-taken'));
  }

  missing(): Fault {
    return notFound('Instance_snapshot not found', coded('missing snapshot'));
  }

  list(view: View, instanceId: number): readonly StoredSnapshot[] {
    return listInstanceSnapshots(view, instanceId);
  }

  async insertRow(
    tx: Tx,
    caller: Caller | undefined,
    instance: InstanceRecord,
    { name, createdAt, expiresAt, stateful }: WantedSnapshot & Pick<StoredSnapshot, 'createdAt'>,
  ): Promise<void> {
    const { id: instanceId, devices, description } = withRenames(tx, instance, instance);
    const config = { ...instance.config, 'volatile.uuid.generation': instance.config['volatile.uuid'] ?? '' };
    await insertInstanceSnapshot(tx, { instanceId, name, createdAt, expiresAt, stateful, description, config, devices });
    await this.volumes.insertRow(tx, this.specs.volumeOf(instance), name, createdAt);
    await this.volumes.dependents.insertRows(tx, caller, instance, name, createdAt);
    tx.emit(snapshotEvent(caller, 'instance-snapshot-created', instance, name));
  }

  async renameRow(
    tx: Tx,
    caller: Caller | undefined,
    instance: InstanceRecord,
    { id, name }: StoredSnapshot,
    newName: string,
  ): Promise<void> {
    await renameInstanceSnapshot(tx, id, newName);
    await this.volumes.renameRow(tx, this.specs.volumeOf(instance), name, newName);
    await this.volumes.dependents.changeRows(tx, caller, instance, name, newName);
    tx.emit(snapshotEvent(caller, 'instance-snapshot-renamed', instance, newName, { old_name: `${instance.name}/${name}` }));
  }

  async deleteRow(tx: Tx, caller: Caller | undefined, instance: InstanceRecord, { id, name }: StoredSnapshot): Promise<void> {
    await deleteInstanceSnapshot(tx, id);
    await this.volumes.removeRow(tx, this.specs.volumeOf(instance), name);
    await this.volumes.dependents.changeRows(tx, caller, instance, name, undefined);
    tx.emit(snapshotEvent(caller, 'instance-snapshot-deleted', instance, name));
  }

  isOnDisk(instance: InstanceRecord, name: string): Promise<boolean> {
    return this.volumes.exists(this.specs.volumeOf(instance), name);
  }

  async copy(
    caller: Caller | undefined,
    instance: InstanceRecord,
    { name, stateful }: Pick<WantedSnapshot, 'name' | 'stateful'>,
    signal: AbortSignal,
  ): Promise<void> {
    const volume = this.specs.volumeOf(instance);
    // The guest may fail to resume after the copy.
    await Undo.run(async (undo) => {
      const copyDisks = async (): Promise<void> => {
        await this.volumes.create(volume, name, signal);
        undo.add('delete the snapshot', () => this.volumes.remove(volume, name));
        await this.volumes.dependents.create(instance, name, undo, signal);
      };
      if (stateful) return this.holds.guarded(instance, () => this.memory.copy(instance, signal, copyDisks));
      // No pool takes the snapshots of several volumes at one instant.
      const isAtomic = dependentDisks(instance.devices).length === 0 && (await this.volumes.isAtomic(volume));
      if (isAtomic || !this.runtime.isRunning(instance.id) || this.runtime.isFrozen(instance.id)) return copyDisks();
      const copyFrozen = (): Promise<void> => this.holds.still(caller, instance, copyDisks);
      return this.volumes.withDraft(volume, signal, () => this.volumes.dependents.withDrafts(instance, signal, copyFrozen));
    });
  }

  renameCopy(instance: InstanceRecord, name: string, newName: string): Promise<void> {
    return Undo.run(async (undo) => {
      await this.volumes.dependents.rename(instance, name, newName, undo);
      await this.volumes.rename(this.specs.volumeOf(instance), name, newName);
    });
  }

  expiring(view: View, memberId: number, nowMs: number): readonly ExpiringSnapshot[] {
    return listExpiringSnapshots(view, memberId, nowMs);
  }

  schedules(view: View, memberId: number, page: Parameters<SnapshotKind['schedules']>[2]): readonly OwnSchedule[] {
    return valuesOnMember(view, memberId, 'snapshots.schedule', page);
  }

  isReady(instance: InstanceRecord): boolean {
    return isTrue(instance.expandedConfig['snapshots.schedule.stopped']) || this.runtime.isRunning(instance.id);
  }
}
