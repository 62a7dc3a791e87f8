import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { instanceMoved } from '../../../core/member/instance-moved.js';
import type { Caller } from '../../../core/access/caller.js';
import { demandInstanceRefresh } from '../../../core/access/referenced-objects.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import type { Operation } from '../../../core/operations/operation.js';
import { OperationsService } from '../../../core/operations/operations.service.js';
import { StoreOf } from '../../../core/store.port.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { rootDisk } from '../../core/device-selectors.js';
import { snapshotDevices } from '../../placement/relocation-plan.js';
import { InstanceRefresh } from '../refresh/instance-refresh.service.js';
import { copiesSnapshots, type CopySource, findSource, requireSameSource, sourceNameOf } from './copy-source.js';
import { VolumeCopier } from './volume-copier.js';
import { resourcesOf } from '../../core/instance-resources.js';
import { refuseDependentDisks } from '../../../storage/core/dependent-rules.js';
import { RefreshPlanner } from '../refresh/refresh-planner.js';

/** `incus copy --refresh` within this member: an existing instance gets the source's current files and snapshots. */
@Injectable()
export class CopyRefresh {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(InstanceRefresh) private readonly refresh: InstanceRefresh,
    @Inject(RefreshPlanner) private readonly planner: RefreshPlanner,
    @Inject(VolumeCopier) private readonly copier: VolumeCopier,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /**
   * @param create Makes a new copy instead.
   * @returns Undefined if the request is not a refresh of an existing instance. @throws Fault before an operation is created
   */
  begin(caller: Caller, post: InstancesPost, name: string, create: (signal: AbortSignal) => Promise<void>): Operation | undefined {
    const existing = post.source.refresh === true ? this.store.readNow((view) => findInstance(view, caller.project, name)) : undefined;
    if (existing === undefined) return undefined;
    const source = this.store.readNow((view) => findSource(view, sourceNameOf(caller, post)));
    demandInstanceRefresh(caller, existing.name);
    if (existing.nodeId !== this.thisMember.id) throw instanceMoved();
    refuseDependentDisks((source.snapshot ?? source.instance).devices, 'be the source of a refresh', 'Make a new copy');
    if (existing.id === source.instance.id) throw invalid('An instance cannot be refreshed from itself');
    this.refresh.target(existing.id);
    return this.operations.begin(caller, {
      description: 'Creating instance',
      project: existing.project,
      resources: resourcesOf(existing),
      run: async (_operation, signal) => {
        const isDone = await this.withLocks(source.instance.id, existing.id, async () => {
          if (this.refresh.isDeleted(existing.id)) return false;
          const current = this.copier.current(source);
          requireSameSource(post, source, current);
          await this.carryOut(caller, post, existing.id, current, signal);
          return true;
        });
        if (!isDone) await create(signal);
      },
    });
  }

  /** Takes the locks of both instances in the order of their IDs, so that two opposite refreshes cannot deadlock. */
  private withLocks<T>(source: number, target: number, work: () => Promise<T>): Promise<T> {
    const lock = (id: number, inner: () => Promise<T>): Promise<T> =>
      this.runtime.exclusive(id, id === source ? 'snapshot' : 'restore', inner);
    const [first, second] = source < target ? [source, target] : [target, source];
    return lock(first, () => lock(second, work));
  }

  private async carryOut(caller: Caller, post: InstancesPost, id: number, source: CopySource, signal: AbortSignal): Promise<void> {
    const target = this.refresh.target(id);
    const plan = await this.planner.plan(caller, target, post, source.instance.type);
    const all = copiesSnapshots(post, source) ? this.copier.snapshotsOf(source) : undefined;
    const snapshots = await this.refresh.planSnapshots(caller, target, all, post.source.refresh_exclude_older === true);
    const { missing } = snapshots;
    const described = this.copier.describeSnapshots(source);
    const arriving = (all ?? [])
      .filter(({ name }) => missing.includes(name))
      .map((snapshot) => ({
        row: { ...snapshot, devices: snapshotDevices(snapshot, target.profileContents, rootDisk(target.expandedDevices)) },
        volume: described.get(snapshot.name) ?? { description: '', config: {} },
      }));
    const what = { source, snapshots: missing, allowInconsistent: post.source.allow_inconsistent };
    await this.refresh.replace(caller, plan, snapshots, arriving, () => this.copier.replace(caller, what, target, signal));
  }
}
