import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { renewIdentity } from '@incus/drivers/image/template/guest-identity.js';
import { invariant } from '@incus/base/invariant.js';
import { forkMark } from '@incus/db/repositories/storage/fork-copies.js';
import type { Caller } from '../../core/access/caller.js';
import { HeldVolumes } from '../../storage/custom-volumes/held-volumes.js';
import type { Arrivals } from '../../storage/dependents/dependent-arrivals.js';
import { DependentCopies } from '../../storage/dependents/dependent-copies.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { NewInstanceWriter } from '../create/new-instance-writer.js';
import { VolumeCopier } from '../migration/copy/volume-copier.js';
import { forkedConfig } from './fork-layer.js';
import type { ForkPlan } from './fork-planner.js';

export interface ForkSource extends Omit<Arrivals, 'volumes'> {
  readonly instance: InstanceRecord;
  /** One for each of the plan's `copies`. */
  readonly volumes: readonly StorageVolumeRecord[];
}

/** Creates one fork with its volumes, whole or not at all. */
@Injectable()
export class ForkWriter {
  constructor(
    @Inject(NewInstanceWriter) private readonly writer: NewInstanceWriter,
    @Inject(VolumeCopier) private readonly copier: VolumeCopier,
    @Inject(DependentCopies) private readonly dependents: DependentCopies,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(HeldVolumes) private readonly held: HeldVolumes,
  ) {}

  /** Takes the volumes of a stopped parent from a different member, as its start would. */
  async reachSources({ copies }: ForkPlan): Promise<void> {
    for (const { from, to, isIndependent } of copies) if (isIndependent && from.nodeId !== to.nodeId) await this.held.activate(from);
  }

  /** Call it while holding the source's lock. */
  async write(caller: Caller, plan: ForkPlan, source: ForkSource, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    const { volume, uuid } = plan;
    const what = { source: { instance: source.instance, snapshot: undefined }, snapshots: [], allowInconsistent: false };
    const volumes = plan.copies.map(({ to, isIndependent }, index) => {
      const original = source.volumes[index];
      invariant(original !== undefined, 'all forks have the same disks');
      const from = { ...original, config: { ...forkedConfig(original.config), ...(isIndependent && forkMark(uuid, to)) } };
      return { ...this.dependents.arriving({ from, to }, { snapshot: undefined, snapshots: [] }, signal), isIndependent };
    });
    await this.writer.write(caller, plan, {
      copyOf: source.instance,
      snapshots: [],
      dependents: { ...source, volumes },
      makeVolume: async (made) => {
        await this.copier.copy(caller, what, volume, plan.ownerUid, signal);
        made();
        if (volume.type === 'container') await renewIdentity(this.volumes.path(volume), { name: volume.name, uuid });
      },
      insertVolumeRows: (tx) => this.copier.copyRows(tx, what, volume),
    });
    await this.writer.writePorts(plan);
  }
}
