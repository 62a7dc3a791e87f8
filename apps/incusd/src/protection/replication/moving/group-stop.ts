import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Caller } from '../../../core/access/caller.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import { MoveChecks } from '../../../instances/migration/move/move-checks.js';
import { MoveMemory } from '../../../instances/migration/move/move-memory.js';
import type { MoveOptions, PlannedMove } from '../../../instances/migration/move/move-planner.js';
import { MoveRestarts } from '../../../instances/migration/move/move-restarts.js';
import { clock } from '../../../core/clock.js';
import { nested } from '../../../storage/core/nested.js';
import { Handover, type SentMove } from './handover.js';
import { MovedVolumes } from './moved-volumes.js';

interface StoppedGroup {
  /** In the order in which they start. */
  readonly ids: readonly number[];
  /** By instance. One whose root volume is on a shared pool has none. */
  readonly updates: ReadonlyMap<number, () => Promise<string>>;
}

/** The part of a group's move during which none of it runs: the last updates, and one handover for all. */
@Injectable()
export class GroupStop {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(MoveChecks) private readonly checks: MoveChecks,
    @Inject(MoveRestarts) private readonly restarts: MoveRestarts,
    @Inject(MoveMemory) private readonly memory: MoveMemory,
    @Inject(Handover) private readonly handover: Handover,
    @Inject(MovedVolumes) private readonly volumes: MovedVolumes,
  ) {}

  /** Runs the whole move, with the starts on either member. @param ids In ascending order. */
  moving(ids: readonly number[], move: () => Promise<void>): Promise<void> {
    return nested(ids, (id, inner) => this.restarts.moving(id, inner), move);
  }

  /** @throws Fault if the instance cannot move there now */
  async check(id: number, target: NodeRecord, options: MoveOptions): Promise<void> {
    await this.handover.validate(await this.checks.checkLocked(id, target, options), target, options);
  }

  /**
   * It starts nothing.
   * @param onStop Gets each instance as it is before its stop.
   * @throws Fault unless all have moved
   */
  async run(
    caller: Caller | undefined,
    { ids, updates }: StoppedGroup,
    target: NodeRecord,
    options: MoveOptions,
    onStop: (instance: InstanceRecord) => void,
  ): Promise<void> {
    for (const id of ids) if (this.runtime.isRunning(id)) await this.memory.sendAhead(await this.checks.current(id), target, options);
    const opened: PlannedMove[] = [];
    let conclusion: Promise<boolean> | undefined;
    const conclude = (): Promise<boolean> => (conclusion ??= this.conclude(opened));
    try {
      for (const id of ids.toReversed()) opened.unshift(await this.open(caller, id, target, options, onStop));
      const stoppedMs = clock.nowMs();
      const sent: SentMove[] = [];
      for (const planned of opened) sent.push({ opened: planned, mark: await updates.get(planned.instance.id)?.() });
      const instances = opened.map(({ instance }) => instance).sort((a, b) => a.id - b.id);
      await nested(
        instances,
        ({ id }, inner) => this.runtime.exclusive(id, 'move', inner),
        async () => {
          try {
            await this.volumes.whileUnchanged(instances, stoppedMs, () => this.handover.commit(caller, sent, options));
          } finally {
            await conclude();
          }
        },
      );
    } catch (error) {
      // A commit that reported an error may still have been applied.
      const wasTried = conclusion !== undefined;
      if (!(await conclude()) || !wasTried) throw error;
    }
  }

  private open(
    caller: Caller | undefined,
    id: number,
    target: NodeRecord,
    options: MoveOptions,
    onStop: (instance: InstanceRecord) => void,
  ): Promise<PlannedMove> {
    return this.runtime.exclusive(id, 'move', async () => {
      const instance = await this.checks.checkLocked(id, target, options);
      onStop(instance);
      if (this.runtime.isRunning(id)) await this.restarts.stop(caller, instance, target, options);
      await this.runtime.recover(id);
      const planned = await this.handover.plan(id, target, options);
      await this.handover.open(planned);
      return planned;
    });
  }

  /** Each is concluded even if a different one fails. @returns Whether they have moved. */
  private async conclude(moves: readonly PlannedMove[]): Promise<boolean> {
    const outcomes = moves.map((planned) => this.handover.conclude(planned));
    await Promise.allSettled(outcomes);
    return (await Promise.all(outcomes)).every(Boolean);
  }
}
