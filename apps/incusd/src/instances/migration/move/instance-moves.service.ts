import { Inject, Injectable } from '@nestjs/common';
import { notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Caller } from '../../../core/access/caller.js';
import type { InstanceMover } from '../../core/instance-move.port.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { afterRestart } from '../../lifecycle/failed-restart.js';
import { InstanceRelocator } from './instance-relocator.js';
import { MoveChecks } from './move-checks.js';
import { type MoveOptions, MovePlanner } from './move-planner.js';
import { MoveRestarts } from './move-restarts.js';
import { TargetStart } from './target-start.js';

/** The instance before a move that has succeeded. */
export interface Moved {
  readonly instance: InstanceRecord;
  readonly wasRunning: boolean;
}

type MoveThroughCopy = (caller: Caller | undefined, id: number, target: NodeRecord, options: MoveOptions) => Promise<Moved | undefined>;

/**
 * Moves instances to another member, pool or project. Called on the member that has the instance.
 *
 * At any time an instance is complete on exactly one member, which its row names. The volume is copied, one transaction changes the
 * row, and then the old volume is removed. Both ends write a journal record. After a failure or a crash, the row decides (`MoveEnds`).
 */
@Injectable()
export class InstanceMoves implements InstanceMover {
  /** Set by replication. It returns undefined for a move that it leaves to this class. */
  throughCopy: MoveThroughCopy = () => Promise.resolve(undefined);

  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(MoveChecks) private readonly checks: MoveChecks,
    @Inject(MovePlanner) private readonly planner: MovePlanner,
    @Inject(InstanceRelocator) private readonly relocator: InstanceRelocator,
    @Inject(MoveRestarts) private readonly restarts: MoveRestarts,
    @Inject(TargetStart) private readonly targetStart: TargetStart,
  ) {}

  moveAway(
    caller: Caller | undefined,
    instance: InstanceRecord,
    target: NodeRecord,
    { isLive, isRefresh = false, signal }: Parameters<InstanceMover['moveAway']>[3],
  ): Promise<void> {
    return this.move(caller, instance, target.name, {
      signal,
      isRefresh,
      memory: isRefresh ? 'wanted' : undefined,
      isScheduled: true,
      whileRunning: isLive ? 'live' : isRefresh ? 'restart' : 'refuse',
    });
  }

  /**
   * @param toMember The target's name; this member's own name for a move to another pool or project.
   * @throws Fault. The instance is then back where it was, and runs if it ran before.
   */
  move(caller: Caller | undefined, given: Pick<InstanceRecord, 'id' | 'name'>, toMember: string, options: MoveOptions = {}): Promise<void> {
    const move = (): Promise<void> => this.moveNow(caller, given, toMember, options);
    return this.restarts.moving(given.id, () => this.checks.againAfterRename(given.id, options, move), toMember);
  }

  private async moveNow(
    caller: Caller | undefined,
    given: Pick<InstanceRecord, 'id' | 'name'>,
    toMember: string,
    options: MoveOptions,
  ): Promise<void> {
    const signal = options.signal ?? new AbortController().signal;
    const target = await this.checks.member(toMember);
    const copied = await this.throughCopy(caller, given.id, target, options);
    const start = { signal, mayBoot: options.memory === 'wanted' };
    if (copied?.wasRunning === true) await this.targetStart.startOrTakeBack(caller, copied.instance, target, start, { refresh: true });
    if (copied !== undefined) return;
    const moved = await this.runtime.exclusive(given.id, 'move', async () => {
      const instance = await this.checks.checkLocked(given.id, target, options);
      // A request names its instance, and a rename may have come first.
      if (options.isScheduled !== true && instance.name !== given.name) throw notFound('Instance not found', coded('no-instance'));
      const wasRunning = this.runtime.isRunning(instance.id) && options.whileRunning !== 'live';
      if (wasRunning) {
        await this.planner.validate(instance, target, options);
        await this.restarts.stop(caller, instance, target, options);
      }
      try {
        await this.runtime.recover(instance.id);
        const { unwanted } = await this.relocator.relocate(caller, instance, target, options, signal);
        return { instance, wasRunning, unwanted };
      } catch (error) {
        throw wasRunning ? await afterRestart(error, this.restarts.startHere(caller, given.id, signal)) : error;
      }
    });
    if (moved.wasRunning) await this.targetStart.startOrTakeBack(caller, moved.instance, target, start);
    await this.targetStart.deleteSnapshots(moved.instance, target, moved.unwanted);
  }
}
