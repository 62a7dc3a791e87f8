import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { listInstanceSnapshotNames } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import {
  deleteInstance,
  findInstance,
  findInstanceById,
  type InstanceRecord,
} from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import type { Caller } from '../../core/access/caller.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../core/store.port.js';
import { ForeignObjects } from '../../storage/core/foreign-objects.port.js';
import type { EphemeralRemover } from '../core/ephemeral-remover.port.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { rootVolumeOf } from '../core/root-volume.js';
import type { EndCause } from '../core/end-cause.js';
import { type Deletion, EndRecorder } from '../ends/end-recorder.js';
import { snapshotEvent } from '../listing/snapshot-render.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { effect } from '../../core/changes/participant.js';

/** No client could act on a refusal of such a deletion. */
const isByLifetime = ({ reason }: EndCause): boolean => reason === 'expired' || reason === 'run-ended';

/** Deletes a stopped instance with its volume, snapshots, backups and dependent volumes. */
@Injectable()
export class InstanceDeleteService implements EphemeralRemover {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @ForeignObjects private readonly foreign: ForeignObjects,
    @Inject(EndRecorder) private readonly ends: EndRecorder,
  ) {}

  /** @throws Fault before the operation is created */
  check(instance: InstanceRecord): void {
    if (this.runtime.isRunning(instance.id)) throw invalid('Instance is running', coded('instance-running'));
    refuseProtected(instance);
  }

  /** @param stopsFirst The instance is killed if it runs. @throws Fault as the deletion would */
  async plan(caller: Caller, instance: InstanceRecord, stopsFirst: boolean): Promise<ChangeEffect[]> {
    if (stopsFirst) refuseProtected(instance);
    else this.check(instance);
    const isRunning = this.runtime.isRunning(instance.id);
    if (!isRunning) await this.foreign.check(rootVolumeOf(instance), { action: 'delete' });
    return [
      ...(isRunning ? [effect('stop', 'instance', instance.name)] : []),
      effect('delete', 'instance', instance.name, 'with its root disk'),
      ...this.changes.effectsOf({ kind: 'instance', action: 'delete', object: instance, caller }),
    ];
  }

  remove(caller: Caller | undefined, instance: InstanceRecord): Promise<void> {
    return this.runtime.exclusive(instance.id, 'delete', () => this.removeLocked(instance, { reason: 'requested', caller }));
  }

  /** Deletes the instance of a failed import, even if it is protected. It keeps one that a user has started since. */
  discard(caller: Caller, instance: InstanceRecord): Promise<void> {
    return this.runtime.exclusive(instance.id, 'delete', () => this.removeAfterStop(instance, { reason: 'discarded', caller }));
  }

  /** Called while holding the instance's lock. */
  async removeLocked(given: InstanceRecord, cause: EndCause): Promise<void> {
    const instance = this.store.readNow((view) => findInstance(view, given.project, given.name));
    if (instance?.id !== given.id) throw new Fault('not-found', 'Instance not found', coded('no-instance'));
    this.check(instance);
    await this.foreign.check(rootVolumeOf(instance), { action: 'delete', setsAside: isByLifetime(cause) });
    await this.removeNow(instance, cause);
  }

  /** Deletes an ephemeral instance. Called while holding its lock, or after it stopped by itself. */
  async removeAfterStop(instance: InstanceRecord, cause: EndCause): Promise<void> {
    if (this.runtime.isRunning(instance.id)) return;
    await this.runtime.exports.requireEnded(instance.id, 'delete');
    // An ephemeral instance has no client that could act on a refusal.
    await this.foreign.check(rootVolumeOf(instance), { action: 'delete', setsAside: true });
    await this.removeNow(instance, cause);
  }

  /** The row goes first: from then on the instance does not exist. */
  private async removeNow(given: InstanceRecord, cause: EndCause): Promise<void> {
    // A disk may have become dependent, or ceased to be, while the request waited.
    const instance = this.store.readNow((view) => findInstanceById(view, given.id)) ?? given;
    const removes = [{ kind: 'instance-creation', volume: rootVolumeOf(instance), instanceId: instance.id }] as const;
    const deletion = this.ends.deletion(instance, cause);
    await this.changes.runFor({ kind: 'instance', action: 'delete', object: instance, caller: cause.caller }, [
      { removes, rows: (tx) => this.removeRows(tx, instance, cause, deletion) },
    ]);
    deletion.audit();
  }

  private async removeRows(tx: Tx, instance: InstanceRecord, cause: EndCause, deletion: Deletion): Promise<void> {
    const { caller, reason } = cause;
    // A profile can bring the protection without the instance's lock.
    if (isByLifetime(cause)) refuseProtected(findInstanceById(tx, instance.id) ?? instance);
    const snapshots = listInstanceSnapshotNames(tx, instance.project, instance.name);
    deletion.writeTo(tx);
    await deleteInstance(tx, instance.id);
    await this.volumes.removeRow(tx, rootVolumeOf(instance));
    // Newest first, as Incus deletes them.
    for (const snapshot of snapshots.reverse()) tx.emit(snapshotEvent(caller, 'instance-snapshot-deleted', instance, snapshot));
    tx.emit(eventOf(caller, 'instance-deleted', instance, caller === undefined && reason !== 'requested' ? { reason } : {}));
  }
}

export function refuseProtected({ expandedConfig }: InstanceRecord): void {
  if (isTrue(expandedConfig['security.protection.delete'])) throw invalid('Instance is protected', coded('instance-protected'));
}
