import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import { type Caller, link } from '../../../core/access/caller.js';
import { demandInstanceFiles } from '../../../core/access/referenced-objects.js';
import type { Operation } from '../../../core/operations/operation.js';
import { OperationsService } from '../../../core/operations/operations.service.js';
import { followingDependents } from '../../../storage/core/dependent-rules.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { rootDisk } from '../../core/device-selectors.js';
import { adoptedConfig } from '../../core/own-identity.js';
import { PendingNames } from '../../core/pending-names.js';
import { NewInstanceWriter } from '../../create/new-instance-writer.js';
import { snapshotDevices } from '../../placement/relocation-plan.js';
import { type CopyPlan, CopyPlanner } from './copy-planner.js';
import { CopyRefresh } from './copy-refresh.service.js';
import { copiesSnapshots, requireSameSource, sourceNameOf } from './copy-source.js';
import { VolumeCopier } from './volume-copier.js';

/** `POST /1.0/instances` with a source of type `copy`: from an instance of this member or from one of its snapshots. */
@Injectable()
export class InstanceCopyService {
  constructor(
    @Inject(CopyPlanner) private readonly planner: CopyPlanner,
    @Inject(PendingNames) private readonly names: PendingNames,
    @Inject(VolumeCopier) private readonly copier: VolumeCopier,
    @Inject(NewInstanceWriter) private readonly writer: NewInstanceWriter,
    @Inject(CopyRefresh) private readonly refresh: CopyRefresh,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  /** @throws Fault before an operation is created */
  async copy(caller: Caller, post: InstancesPost): Promise<Operation> {
    const source = sourceNameOf(caller, post);
    if (source.name === '') throw invalid('Must specify a source instance');
    demandInstanceFiles(caller, source.project, source.name);
    const name = this.names.choose(caller.project, post.name);
    const create = async (signal: AbortSignal): Promise<void> => (await this.prepare(caller, post, name))(signal);
    const refresh = this.refresh.begin(caller, post, name, create);
    if (refresh !== undefined) return refresh;
    const run = await this.prepare(caller, post, name);
    return this.operations.begin(caller, {
      description: 'Creating instance',
      project: caller.project,
      resources: { instances: [link(caller.project, 'instances', name), link(source.project, 'instances', source.name)] },
      run: (_operation, signal) => run(signal),
    });
  }

  /** Plans the copy and reserves its name. @returns The work, which releases the name */
  private async prepare(caller: Caller, post: InstancesPost, name: string): Promise<(signal: AbortSignal) => Promise<void>> {
    const plan = await this.planner.plan(caller, post, name);
    const releaseName = this.names.reserve(caller.project, name);
    return async (signal) => {
      try {
        await this.runtime.exclusive(plan.source.instance.id, 'snapshot', () => this.carryOut(caller, post, plan, signal));
      } finally {
        releaseName();
      }
      if (post.start) await this.writer.start(caller, plan, signal);
    };
  }

  /** Must be called while holding the source's lock. */
  private async carryOut(caller: Caller, post: InstancesPost, plan: CopyPlan, signal: AbortSignal): Promise<void> {
    const { instance, volume, nics } = plan;
    const source = this.copier.current(plan.source);
    requireSameSource(post, plan.source, source);
    const snapshots = copiesSnapshots(post, source) ? this.copier.snapshotsOf(source) : [];
    const what = { source, snapshots: snapshots.map(({ name }) => name), allowInconsistent: post.source.allow_inconsistent };
    const places = { before: source.instance.devices, after: instance.devices };
    await this.writer.write(caller, plan, {
      copyOf: source.instance,
      snapshots: snapshots.map((snapshot) => ({
        ...snapshot,
        config: adoptedConfig(snapshot.config, instance.config),
        devices: followingDependents(snapshotDevices(snapshot, plan.profiles, rootDisk(nics.expandedDevices)), places),
      })),
      dependents: this.copier.dependents(caller, what, { ...instance, project: instance.project.name }, signal),
      makeVolume: (made) => this.copier.copy(caller, what, volume, plan.ownerUid, signal).then(made),
      insertVolumeRows: (tx) => this.copier.copyRows(tx, what, volume),
    });
    await this.writer.writePorts(plan);
  }
}
