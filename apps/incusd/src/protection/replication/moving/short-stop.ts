import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Caller } from '../../../core/access/caller.js';
import { clock } from '../../../core/clock.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import { afterRestart } from '../../../instances/lifecycle/failed-restart.js';
import type { Moved } from '../../../instances/migration/move/instance-moves.service.js';
import { MoveChecks } from '../../../instances/migration/move/move-checks.js';
import type { MoveOptions, PlannedMove } from '../../../instances/migration/move/move-planner.js';
import { MoveRestarts } from '../../../instances/migration/move/move-restarts.js';
import type { Update } from '../sending/copy-updates.js';
import { Handover } from './handover.js';
import { MovedVolumes } from './moved-volumes.js';

/** The last update of a move, which stops the instance at the instant that it captures, and the handover that follows. */
@Injectable()
export class ShortStop {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(MoveChecks) private readonly checks: MoveChecks,
    @Inject(MoveRestarts) private readonly restarts: MoveRestarts,
    @Inject(Handover) private readonly handover: Handover,
    @Inject(MovedVolumes) private readonly volumes: MovedVolumes,
  ) {}

  /** @returns Whether the instance runs. @throws Fault if it cannot move there now */
  async check(id: number, target: NodeRecord, options: MoveOptions): Promise<boolean> {
    await this.checks.checkLocked(id, target, options);
    return this.runtime.isRunning(id);
  }

  /** @throws Fault. The instance is then still here, and runs if it ran before. */
  async run(caller: Caller | undefined, id: number, target: NodeRecord, options: MoveOptions, update: Update): Promise<Moved> {
    const { signal = new AbortController().signal, onProgress } = options;
    const attempt: { wasRunning: boolean; planned?: PlannedMove; openedMs: number; failure: unknown } = {
      wasRunning: false,
      openedMs: 0,
      failure: new Fault('internal', 'The instance did not move'),
    };
    const fail = (error: unknown): undefined => void (attempt.failure = error);
    const beforeInstant = (): Promise<void> =>
      this.runtime.exclusive(id, 'move', async () => {
        const instance = await this.checks.checkLocked(id, target, options);
        attempt.wasRunning = this.runtime.isRunning(id);
        if (attempt.wasRunning) await this.restarts.stop(caller, instance, target, options);
        await this.runtime.recover(id);
        const planned = await this.handover.plan(id, target, options);
        attempt.openedMs = clock.nowMs();
        await this.handover.open(planned);
        attempt.planned = planned;
      });
    const mark = await update({ signal, onProgress, beforeInstant }).catch(fail);
    const { planned, wasRunning } = attempt;
    if (planned === undefined && !wasRunning) throw attempt.failure;
    let isConcluded = false;
    const finish = async (): Promise<Moved> => {
      isConcluded = true;
      if (planned !== undefined && mark !== undefined)
        await this.volumes
          .whileUnchanged([planned.instance], attempt.openedMs, () => this.handover.commit(caller, [{ opened: planned, mark }], options))
          .catch(fail);
      if (planned !== undefined && (await this.handover.conclude(planned))) {
        if (mark === undefined) throw attempt.failure;
        return { instance: planned.instance, wasRunning };
      }
      const isDown = wasRunning && !this.runtime.isRunning(id);
      throw isDown ? await afterRestart(attempt.failure, this.restarts.startHere(caller, id, signal)) : attempt.failure;
    };
    try {
      return await this.runtime.exclusive(id, 'move', finish);
    } finally {
      // The lock is refused after a failover, and while an NBD client is connected.
      if (!isConcluded && planned !== undefined) await this.handover.conclude(planned);
    }
  }
}
