import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { exemptInstances, isExempt } from '@incus/db/repositories/cluster/lease-exemptions.repository.js';
import { findLeaseMs } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { listServers } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { failoverObstacle, isReplicated, planReplication } from '@incus/db/repositories/replication/replication-plans.js';
import { hasLocalRoot } from '@incus/db/repositories/replication/shared-volumes.js';
import { isSchemaStep } from '@incus/db/store/schema-watch.js';
import type { Commit, Store, View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { mayLeaveMember } from '../../cluster/evacuation/movable-instances.js';
import { Log } from '../../core/log.js';
import { type Followed, OwnInstances } from '../../core/member/own-instances/own-instances.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { GuestLeases } from '../replication/core/guest-leases.js';
import { StoreOf } from '../../core/store.port.js';
import { isMeantToRun } from '../../instances/core/meant-to-run.js';
import { holdersOf } from './copy-holders.js';
import { volumesAllow, withSharers } from './required-instances.js';
import { failoverGroupOf } from './failover-groups.js';
import { awaitsCopyOfSharer, isChangingRoles } from '../replication/core/awaited-copies.js';
import { sanlockHasWatchdog } from '@incus/drivers/storage/lvmcluster/lvmcluster.driver.js';
import { aligned, Loop } from '../../core/loop.js';
import { sanPools, usesSan } from './san-watchdog.js';

const PAUSE_MS = 200;
const RETRY_MS = 5_000;
const WATCHDOG_CHECK_MS = 10_000;

/** Whether a commit may have given this member a lease, or taken it. */
const concernsLeases = (commit: Commit): boolean => isSchemaStep(commit) || commit.changes.some(({ table }) => table.startsWith('nodes'));

/** Whether the lease would stop the instance, although no other member could start it. Members that are only away for now count. */
export function isStoppedInVain(view: View, id: number, nodeId: number): boolean {
  const instance = findInstanceById(view, id);
  return instance?.nodeId === nodeId && isLeasedInVain(view, instance);
}

function isLeasedInVain(view: View, instance: InstanceRecord): boolean {
  const plan = planReplication(view, instance, isSharedPool);
  if (plan.volumes.length === 0) return listServers(view).length < 2 || !mayLeaveMember(view, instance);
  if (plan.replicas.length === 0 || isChangingRoles(plan)) return false;
  // A stopped instance can still go alone after the others have taken its volume.
  if (plan.shared.length === 0 || !isMeantToRun(instance))
    return holdersOf(plan).every((node) => failoverObstacle(view, plan, node.id) !== undefined);
  const tied = withSharers(failoverGroupOf(view, plan), [plan]);
  const isCommon = (target: number): boolean => tied.every(({ targets }) => targets.some((node) => node.id === target));
  return !holdersOf(plan).some(
    (node) => isCommon(node.id) && volumesAllow(view, tied, node.id) && !awaitsCopyOfSharer(view, plan, node.id),
  );
}

/** @returns Undefined for an instance that no lease covers, and that has no exemption. */
function exemptionOf(
  view: View,
  instance: InstanceRecord,
  isUnsafe: boolean,
): { readonly isWanted: boolean; readonly hasRow: boolean } | undefined {
  const hasRow = isExempt(view, instance.id, instance.nodeId);
  const mayFailOver = isReplicated(view, instance) || !hasLocalRoot(view, instance);
  return hasRow || mayFailOver ? { isWanted: isUnsafe || isLeasedInVain(view, instance), hasRow } : undefined;
}

/**
 * Keeps the fence from stopping instances that no other member could start, and healing from taking those on a SAN without a watchdog.
 * Without healing it does nothing.
 */
@Injectable()
export class LeaseExemptionsReconciler {
  private readonly underway = new Map<number, Promise<void>>();
  private exemptions: Followed | undefined;
  private unwatch: (() => void) | undefined;
  private lacksWatchdog = false;
  hasWatchdog = sanlockHasWatchdog;
  readonly watchdogChecks = new Loop(
    () => this.checkWatchdog(),
    (err) => this.log.warn({ err }, 'could not ask sanlock about its watchdog'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(GuestLeases) private readonly leases: GuestLeases,
    @Inject(OwnInstances) private readonly instances: OwnInstances,
    @Log private readonly log: Log,
  ) {}

  async start(): Promise<void> {
    await this.watchdogChecks.now();
    const look = (): void => this.followIfNeeded();
    this.unwatch = this.store.watch((commit) => void (concernsLeases(commit) && look()), { onGap: look });
    look();
  }

  async stop(): Promise<void> {
    this.unwatch?.();
    await this.watchdogChecks.stop();
    this.endFollowing();
    await Promise.all(this.underway.values());
  }

  private get isNeeded(): boolean {
    const { id, isClustered } = this.thisMember;
    return isClustered && this.store.readNow((view) => findLeaseMs(view, id)) !== undefined;
  }

  private followIfNeeded(): void {
    if (!this.isNeeded) return this.endFollowing();
    if (this.exemptions !== undefined) return;
    this.watchdogChecks.every(aligned(WATCHDOG_CHECK_MS));
    this.exemptions = this.instances.follow({
      name: 'lease exemption',
      derive: (view, instance) => exemptionOf(view, instance, this.isUnsafe(view, instance)),
      apply: (results) => results.forEach((result, id) => this.reconcile(id, result?.isWanted === true)),
    });
    // Some may have left this member while its daemon was away.
    for (const id of this.store.readNow((view) => exemptInstances(view, this.thisMember.id))) this.exemptions.again(id);
  }

  private async checkWatchdog(): Promise<void> {
    if (this.store.readNow((view) => sanPools(view, this.thisMember.id)).length === 0) return;
    const hasWatchdog = await this.hasWatchdog();
    if (hasWatchdog === undefined || this.lacksWatchdog === !hasWatchdog) return;
    this.lacksWatchdog = !hasWatchdog;
    if (this.exemptions === undefined) return;
    this.endFollowing();
    this.followIfNeeded();
  }

  private isUnsafe(view: View, instance: InstanceRecord | undefined): boolean {
    return this.lacksWatchdog && instance?.nodeId === this.thisMember.id && usesSan(view, instance);
  }

  private endFollowing(): void {
    this.watchdogChecks.cancel();
    this.exemptions?.end();
    this.exemptions = undefined;
  }

  /** Side by side, because each waits for the lock of its instance. */
  private reconcile(id: number, wanted: boolean): void {
    if (this.underway.has(id) || this.leases.isAs(id, wanted)) return;
    const isWanted = (): boolean =>
      this.store.readNow((view) => this.isUnsafe(view, findInstanceById(view, id)) || isStoppedInVain(view, id, this.thisMember.id));
    this.underway.set(id, this.track(id, wanted ? this.leases.exempt(id, isWanted) : this.leases.endExemption(id)));
  }

  private async track(id: number, work: Promise<void>): Promise<void> {
    const pauseMs = await work.then(
      () => PAUSE_MS,
      (error: unknown) => {
        this.log.warn({ instance: id, reason: messageOf(error) }, 'could not change whether the lease covers an instance; retrying');
        return RETRY_MS;
      },
    );
    this.underway.delete(id);
    this.exemptions?.againAfter(id, pauseMs);
  }
}
