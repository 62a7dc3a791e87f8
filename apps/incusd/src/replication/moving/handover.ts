import { randomBytes } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { handOverCopy } from '@incus/db/repositories/replication/failovers.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Caller } from '../../access/caller.js';
import { type MoveEnd, MoveSettlement } from '../../instances/intents/move-settlement.js';
import { MoveChecks } from '../../instances/migration/move/move-checks.js';
import { MoveCleanup } from '../../instances/migration/move/move-cleanup.js';
import { type MoveOptions, MovePlanner, type PlannedMove } from '../../instances/migration/move/move-planner.js';
import { MoveRecords } from '../../instances/migration/move/move-records.js';
import { planOn } from '../core/own-plan.js';

const endOf = ({ plan, move }: PlannedMove): MoveEnd => ({ volume: plan.from, kind: 'departure', token: move.token });

/** The rows and the intent of a move through a copy, which are those of any other move. Call each method inside the instance's turn. */
@Injectable()
export class Handover {
  constructor(
    @Inject(MoveChecks) private readonly checks: MoveChecks,
    @Inject(MovePlanner) private readonly planner: MovePlanner,
    @Inject(MoveRecords) private readonly records: MoveRecords,
    @Inject(MoveSettlement) private readonly settlement: MoveSettlement,
    @Inject(MoveCleanup) private readonly cleanup: MoveCleanup,
  ) {}

  /** For a stopped instance. */
  async plan(id: number, target: NodeRecord, options: MoveOptions): Promise<PlannedMove> {
    return this.planner.plan(await this.checks.current(id), target, options);
  }

  /** From here until {@link settle} the instance cannot start, although its turn is free. */
  async open(planned: PlannedMove): Promise<void> {
    this.settlement.note(endOf(planned));
    await this.records.begin(planned);
  }

  /** @param mark The state that the target has received since {@link open}. */
  async commit(caller: Caller | undefined, opened: PlannedMove, options: MoveOptions, mark: string): Promise<void> {
    const { instance, target, move } = opened;
    // Its configuration may have changed while the turn was free.
    const planned = { ...(await this.plan(instance.id, target, options)), move };
    const identity = ({ plan, instance: { config } }: PlannedMove): string =>
      [plan.from.pool, plan.from.key, config['volatile.uuid.generation']].join();
    if (identity(planned) !== identity(opened)) throw conflict('The instance was changed during its move');
    const change = { toNodeId: target.id, at: new Date().toISOString(), key: randomBytes(8).toString('hex') };
    await this.records.commit(caller, planned, {}, (tx) =>
      handOverCopy(tx, { ...change, plan: planOn(tx, instance.id, instance.nodeId) }, mark),
    );
  }

  /** The rows decide: a commit that reported an error may still have been applied. @returns Whether the instance has moved. */
  async settle(planned: PlannedMove): Promise<boolean> {
    if (await this.settlement.settle(endOf(planned))) return false;
    await this.cleanup.afterDeparture(planned);
    return true;
  }
}
