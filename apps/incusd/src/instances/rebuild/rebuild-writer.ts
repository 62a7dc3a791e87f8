import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { setInstanceStateful, updateInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import { carryDirectory } from '@incus/drivers/instance/lxc/initial-copy.js';
import type { ImageFiles } from '@incus/drivers/storage/contract/images.js';
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import type { Caller } from '../../core/access/caller.js';
import { InstanceVolumeSnapshots } from '../../storage/instance-volumes/instance-volume-snapshots.port.js';
import { type InstanceVolume, InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { Settings } from '../../core/config/settings.js';
import { StoreOf } from '../../core/store.port.js';
import { eventOf } from '../core/instance-events.js';
import type { RebuildPlan } from './rebuild-planner.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { effect } from '../../core/changes/participant.js';
import { InstanceVolumeTransfers } from '../../storage/instance-volumes/instance-volume-transfers.port.js';
import type { Fill } from '@incus/drivers/storage/contract/specs.js';
import { withRenames } from '../core/renamed-references.js';

/** Carries out a rebuild. The new files are unpacked into a temporary volume first. The old ones are kept until the rows are committed. */
@Injectable()
export class RebuildWriter {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @InstanceVolumeSnapshots private readonly snapshots: InstanceVolumeSnapshots,
    @InstanceVolumeTransfers private readonly transfers: InstanceVolumeTransfers,
    @Settings private readonly settings: Settings,
  ) {}

  effects(caller: Caller, instance: InstanceRecord): ChangeEffect[] {
    return [
      effect('replace', 'instance', instance.name, 'its root disk'),
      ...this.changes.effectsOf({ kind: 'instance', action: 'restore', object: instance, caller }),
    ];
  }

  /** @param files Undefined: the instance becomes empty. */
  write(caller: Caller, plan: RebuildPlan, files: ImageFiles | undefined, signal: AbortSignal): Promise<void> {
    const { instance, after, volume } = plan;
    const records = [{ kind: 'instance-restore', volume, generation: after.config['volatile.uuid.generation'] ?? '' }] as const;
    const rows = async (tx: Tx): Promise<void> => {
      await updateInstance(tx, instance.id, effectiveProject(tx, instance.project, 'profiles'), withRenames(tx, instance, after));
      await setInstanceStateful(tx, instance.id, false);
      tx.emit(eventOf(caller, 'instance-updated', instance));
    };
    return this.withNewContent(plan, files, signal, (replace) =>
      this.changes.runFor({ kind: 'instance', action: 'restore', object: instance, caller }, [{ records, apply: replace, rows }]),
    );
  }

  /** @param exchange Runs while the temporary volume exists. `replace` gives the instance's volume its content, and keeps the former. */
  async withNewContent(
    { volume, ownerUid, carried }: Pick<RebuildPlan, 'volume' | 'ownerUid' | 'carried'>,
    files: ImageFiles | Fill | undefined,
    signal: AbortSignal,
    exchange: (replace: () => Promise<void>) => Promise<void>,
  ): Promise<void> {
    const config = this.store.readNow((view) => findStorageVolume(view, volume))?.config;
    // Instance names have no dots, so this name is free.
    const made: InstanceVolume = { ...volume, config, name: `${volume.name}.rebuild`, key: `${volume.key}.rebuild` };
    const options = { ownerUid, still: (copy: () => Promise<void>): Promise<void> => copy(), signal };
    await this.changes.during({ kind: 'instance-creation', volume: made }, async () => {
      await this.volumes.create(made, files, ownerUid, () => undefined, signal);
      // The exchange syncs the pool, and a running instance is down for that time.
      await this.transfers.flush(made);
      await exchange(async () => {
        if (carried !== undefined) await carryDirectory(this.settings.paths.sidecar, this.rootOf(volume), this.rootOf(made), carried);
        await this.snapshots.replace({ volume: made, snapshot: undefined }, volume, [], options);
      });
    });
  }

  private rootOf(volume: InstanceVolume): string {
    return join(this.volumes.path(volume), 'rootfs');
  }
}
