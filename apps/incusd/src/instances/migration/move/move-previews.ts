import { Inject, Injectable } from '@nestjs/common';
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../../core/access/caller.js';
import { ChangeRunner } from '../../../core/changes/change-runner.js';
import { effect, shownVolume, withRestart } from '../../../core/changes/participant.js';
import type { Place } from '../../../core/changes/records.js';
import { demandDependentMoves } from '../../../storage/dependents/dependent-moves.js';
import { StoreOf } from '../../../core/store.port.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { MoveChecks } from './move-checks.js';
import { type MoveOptions, MovePlanner, moveOf, requireMovableDependents } from './move-planner.js';
import { Deadlines } from '../../core/deadlines.js';
import { lifetimeOf } from '@incus/api/instances/lifetime.js';
import { liftsEgress } from '../../core/lifted-egress.js';

/** Says what a move would do, by the checks and the planner of the move itself. */
@Injectable()
export class MovePreviews {
  /** Set by replication. The custom volumes that it would carry along; undefined for a move that it leaves to `InstanceMoves`. */
  carried: (id: number, target: NodeRecord, options: MoveOptions) => Promise<readonly Place[] | undefined> = () =>
    Promise.resolve(undefined);

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(MoveChecks) private readonly checks: MoveChecks,
    @Inject(MovePlanner) private readonly planner: MovePlanner,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(Deadlines) private readonly deadlines: Deadlines,
  ) {}

  /** @throws Fault as the move would */
  async effects(caller: Caller, id: number, member: string, options: MoveOptions): Promise<ChangeEffect[]> {
    const target = await this.checks.member(member);
    const carried = await this.carried(id, target, options);
    const instance = await this.checks.checkLocked(id, target, options);
    const { to, dependents, after } = await this.planner.validate(instance, target, { ...options, withVolumes: carried !== undefined });
    this.store.readNow((view) => demandDependentMoves(view, caller, dependents));
    const isRestarted = this.runtime.isRunning(id) && options.whileRunning !== 'live' && options.memory === undefined;
    if (carried === undefined) requireMovableDependents(instance, target.id === instance.nodeId && !this.runtime.isRunning(id));
    const onMember = target.id === instance.nodeId ? '' : ` on member "${target.name}"`;
    const lifetime = lifetimeOf(this.store.readNow((view) => this.deadlines.afterMove(view, instance, to.project)));
    const isLifted = this.store.readNow((view) => liftsEgress(view, instance, after));
    return withRestart(instance, isRestarted, [
      ...(options.memory === undefined ? [] : [effect('pause', 'instance', instance.name, 'until its memory has moved too')]),
      effect('move', 'instance', instance.name, `to "${to.name}" in project "${to.project}" and pool "${to.pool}"${onMember}`),
      ...(carried ?? []).map((volume) => effect('move', 'volume', shownVolume(volume), 'with its snapshots')),
      ...dependents.map((one) => effect('move', 'volume', shownVolume(one.from), `to ${shownVolume(one.to)}, with its snapshots`)),
      ...this.changes.effectsOf(moveOf(caller, instance, { ...to, nodeId: target.id }, options.instanceOnly !== true)),
      ...(isLifted ? [effect('replace', 'instance', to.name, 'it loses its egress list, and can reach every site')] : []),
      ...(lifetime ? [effect('stop', 'instance', to.name, `at ${lifetime.deadline}, by lifetime.max of the project`)] : []),
    ]);
  }
}
