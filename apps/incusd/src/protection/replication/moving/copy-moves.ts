import { Inject, Injectable } from '@nestjs/common';
import { conflict, invalid } from '@incus/base/fault.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findReplica } from '@incus/db/repositories/replication/replicas.repository.js';
import { volumeObstacle } from '@incus/db/repositories/replication/replication-plans.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../../core/access/caller.js';
import type { Moved } from '../../../instances/migration/move/instance-moves.service.js';
import type { MoveOptions } from '../../../instances/migration/move/move-planner.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { planOn } from '../core/own-plan.js';
import { CopyUpdates, type Update } from '../sending/copy-updates.js';
import { ReplicationScheduler } from '../sending/replication-scheduler.js';
import { ShortStop } from './short-stop.js';
import { dependentDisks } from '@incus/api/devices/devices.js';
import type { Place } from '../../../core/changes/records.js';

const PATIENCE = { silentMs: 30_000, waitedMs: 30_000 };

const isPlain = ({ name, project, pool, config, devices, profiles, instanceOnly }: MoveOptions): boolean =>
  [name, project, pool, profiles].every((value) => value === undefined) &&
  Object.keys({ ...config, ...devices }).length === 0 &&
  instanceOnly !== true;

/** Moves an instance, with its local custom volumes, by updating a copy on the target. For `refresh`, the copy is made for the move. */
@Injectable()
export class CopyMoves {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(CopyUpdates) private readonly updates: CopyUpdates,
    @Inject(ShortStop) private readonly shortStop: ShortStop,
    @Inject(ReplicationScheduler) private readonly scheduler: ReplicationScheduler,
  ) {}

  /** @returns undefined for a move that has to go the usual way */
  async move(caller: Caller | undefined, id: number, target: NodeRecord, options: MoveOptions): Promise<Moved | undefined> {
    const { signal = new AbortController().signal, onProgress } = options;
    const { isRunning } = (await this.choose(id, target, options)) ?? {};
    if (isRunning === undefined) return undefined;
    return this.withCopy(id, target, signal, async (update, sendsInAdvance) => {
      if (isRunning && !sendsInAdvance) await update({ signal, onProgress });
      return this.shortStop.run(caller, id, target, options, update);
    });
  }

  /** During `work` the target keeps a copy of the instance, which only `work` updates. */
  async withCopy<T>(
    id: number,
    target: NodeRecord,
    signal: AbortSignal,
    work: (update: Update, sendsInAdvance: boolean) => Promise<T>,
  ): Promise<T> {
    await this.untilReady(id, target, signal);
    try {
      return await this.updates.forMove(id, target, work);
    } finally {
      // After a failure, a copy that was made for the move is removed.
      this.scheduler.planAgain(id);
    }
  }

  /** @returns The custom volumes that {@link move} would carry. */
  async carried(id: number, target: NodeRecord, options: MoveOptions): Promise<readonly Place[] | undefined> {
    return (await this.choose(id, target, options))?.volumes.filter(({ type }) => type === 'custom');
  }

  private async choose(id: number, target: NodeRecord, options: MoveOptions) {
    const { isRefresh = false } = options;
    if (isRefresh && !isPlain(options)) throw invalid('Refresh migration cannot change the instance, nor leave out its snapshots');
    if (target.id === this.thisMember.id || !isPlain(options)) return undefined;
    const plan = await this.store.read((view) => planOn(view, id, this.thisMember.id));
    const obstacle = this.store.readNow((view) => volumeObstacle(view, plan, target.id));
    const hasCopy = plan.targets.some((one) => one.id === target.id) && obstacle === undefined;
    const hasDependents = dependentDisks(plan.instance.devices).length > 0;
    if (plan.volumes.length === 0 || !(isRefresh || hasCopy || hasDependents)) return undefined;
    if (obstacle !== undefined && plan.shared.length > 0) throw invalid(obstacle);
    const isRunning = await this.shortStop.check(id, target, options);
    return isRunning && options.whileRunning === 'live' ? undefined : { isRunning, volumes: plan.volumes };
  }

  /** Right after a move or a failover, either member may still be changing its role. */
  private async untilReady(id: number, target: NodeRecord, signal: AbortSignal): Promise<void> {
    const isWaiting = (nodeId: number): boolean => {
      const row = this.store.readNow((view) => findReplica(view, id, nodeId));
      return row !== undefined && row.state !== 'copy' && row.error === '';
    };
    const ended: (() => void)[] = [];
    await new Promise<void>((resolve, reject) => {
      const look = (): void => void (!isWaiting(target.id) && !isWaiting(this.thisMember.id) && resolve());
      const cancel = (): void => reject(conflict('Cancelled'));
      signal.addEventListener('abort', cancel, { once: true });
      const silent = (): void => reject(conflict(`Cluster member "${target.name}" does not respond`));
      ended.push(this.store.watch(look, { onGap: look }), this.peers.waitFor(target, PATIENCE, silent));
      ended.push(() => signal.removeEventListener('abort', cancel));
      look();
    }).finally(() => {
      for (const end of ended) end();
    });
  }
}
