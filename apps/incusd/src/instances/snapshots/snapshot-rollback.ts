import { Inject, Injectable } from '@nestjs/common';
import type { Undo } from '@incus/base/undo.js';
import { setInstanceStateful, updateInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import type { Tx } from '@incus/db/store/store.js';
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import { findInstanceSnapshot } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { InstanceVolumeSnapshots } from '../../storage/instance-volumes/instance-volume-snapshots.port.js';
import { eventOf } from '../core/instance-events.js';
import { DiskSizes } from '../guest/disk-sizes.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { LiveUpdate } from '../update/live-update.service.js';
import type { RestorePlan } from './restore-planner.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { type Change, effect } from '../../core/changes/participant.js';
import type { Step } from '../../core/changes/step.js';
import { followRenames, withRenames } from '../core/renamed-references.js';
import { instanceById } from '../update/instance-by-id.js';

/**
 * Restores the files, configuration and devices of a stopped instance. The old files are kept until the rows are committed. After a
 * crash, the generation ID in the journal record tells the next daemon which files belong to the rows.
 */
@Injectable()
export class SnapshotRollback {
  constructor(
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(LiveUpdate) private readonly live: LiveUpdate,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(DiskSizes) private readonly sizes: DiskSizes,
    @InstanceVolumeSnapshots private readonly volumes: InstanceVolumeSnapshots,
  ) {}

  effects(caller: Caller, plan: RestorePlan): ChangeEffect[] {
    const own = effect('replace', 'instance', plan.instance.name, `its root disk, by snapshot "${plan.snapshot.name}"`);
    return [own, ...this.changes.effectsOf(restoreOf(caller, plan, caller.signal))];
  }

  /** Must be called while holding the instance's lock. */
  run(caller: Caller, plan: RestorePlan, signal: AbortSignal): Promise<void> {
    const { instance, snapshot } = plan;
    const volume = this.specs.volumeOf(instance);
    return this.replace(restoreOf(caller, plan, signal), plan.restored, {
      apply: () => this.volumes.restore(volume, snapshot.name, signal),
      rows: async (tx) => {
        // An earlier saved state belongs to the replaced disks.
        await setInstanceStateful(tx, instance.id, snapshot.stateful);
        await this.volumes.restoreRow(tx, volume, snapshot.name);
        tx.emit(eventOf(caller, 'instance-restored', instance, { snapshot: `${instance.name}/${snapshot.name}` }));
      },
    });
  }

  /** As {@link run}, for any source. @param content Replaces the files of the root volume. @param others Steps of the same change. */
  async replace(
    change: Change<'instance', 'restore'>,
    restored: RestorePlan['restored'],
    content: Required<Pick<Step, 'apply' | 'rows'>>,
    others: readonly Step[] = [],
  ): Promise<void> {
    const { object: instance } = change;
    const volume = this.specs.volumeOf(instance);
    const generation = restored.config['volatile.uuid.generation'] ?? '';
    // A VM's disk may have grown since the snapshot. It is restored with its old size.
    const keepsSize = !INSTANCE_TYPES[instance.type].sharesKernel;
    const applyDevices = (undo: Undo): Promise<void> => {
      undo.add('restore the previous NICs', () => this.live.apply(restored, instance, { keepsSize }));
      return this.live.apply(instance, restored, { keepsSize });
    };
    const resize = async (undo: Undo): Promise<void> => {
      if (keepsSize) await this.live.resizeRoot(instance, restored, undo);
      await this.volumes.requireCountedSize(this.specs.volumeOf(restored));
    };
    let stored = restored;
    const rows = async (tx: Tx): Promise<void> => {
      await updateInstance(tx, instance.id, effectiveProject(tx, instance.project, 'profiles'), withPresentNames(tx, change, restored));
      stored = instanceById(tx, instance.id);
      await content.rows(tx);
    };
    await this.changes.runFor(change, [
      ...others,
      { apply: applyDevices },
      { records: [{ kind: 'instance-restore', volume, generation }], apply: content.apply, rows },
      { apply: resize },
    ]);
    await this.sizes.reconcileRoot(instance.id, { overrides: true });
    await this.live.reattach(instance, stored);
  }
}

function withPresentNames(
  tx: Tx,
  { object, from }: Change<'instance', 'restore'>,
  restored: RestorePlan['restored'],
): RestorePlan['restored'] {
  const content = withRenames(tx, object, restored);
  if (from === undefined) return content;
  const { name, devices } = from.snapshot;
  return { ...content, devices: followRenames(content.devices, devices, findInstanceSnapshot(tx, object.id, name)?.devices) };
}

function restoreOf(caller: Caller, { instance, restored, snapshot }: RestorePlan, signal: AbortSignal): Change<'instance', 'restore'> {
  const generation = restored.config['volatile.uuid.generation'] ?? '';
  return { kind: 'instance', action: 'restore', object: instance, caller, from: { snapshot, generation, signal } };
}
