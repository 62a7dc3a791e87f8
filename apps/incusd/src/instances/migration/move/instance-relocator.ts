import { Inject, Injectable } from '@nestjs/common';
import { faultFrom } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Caller } from '../../../core/access/caller.js';
import { LocalMove } from './local-move.js';
import { MoveCleanup } from './move-cleanup.js';
import { MoveDeparture } from './move-departure.js';
import { type MoveOptions, MovePlanner, type PlannedMove, requireMovableDependents } from './move-planner.js';
import { MoveRecords } from './move-records.js';
import type { Store } from '@incus/db/store/store.js';
import { demandDependentMoves } from '../../../storage/dependents/dependent-moves.js';
import { StoreOf } from '../../../core/store.port.js';

/** Plans a move, carries it out by its route, and cleans up. It neither stops nor starts the instance. */
@Injectable()
export class InstanceRelocator {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(MovePlanner) private readonly planner: MovePlanner,
    @Inject(LocalMove) private readonly local: LocalMove,
    @Inject(MoveDeparture) private readonly departure: MoveDeparture,
    @Inject(MoveRecords) private readonly records: MoveRecords,
    @Inject(MoveCleanup) private readonly cleanup: MoveCleanup,
  ) {}

  /** Must be called while holding the instance's lock. */
  async relocate(
    caller: Caller | undefined,
    instance: InstanceRecord,
    target: NodeRecord,
    options: MoveOptions,
    signal: AbortSignal,
  ): Promise<PlannedMove> {
    const planned = await this.planner.plan(instance, target, options);
    this.planner.warnOfPolicy(caller, planned);
    if (caller !== undefined) this.store.readNow((view) => demandDependentMoves(view, caller, planned.plan.dependents));
    requireMovableDependents(instance, planned.route === 'local' && !planned.isLive);
    if (planned.route === 'local') {
      await this.cleanup.afterLocalMove(planned, await this.local.run(caller, planned, signal));
      return planned;
    }
    if (planned.route === 'rows-only') await this.records.handOver(caller, planned);
    const refusal = planned.route === 'rows-only' ? undefined : await this.departure.run(caller, planned, signal);
    await this.cleanup.afterDeparture(planned);
    if (refusal !== undefined)
      throw faultFrom(`The VM has moved to cluster member "${target.name}", but may still be paused there`, refusal);
    return planned;
  }
}
