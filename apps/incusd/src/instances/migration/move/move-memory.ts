import { Inject, Injectable } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import { messageOf } from '@incus/base/fault.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { isNoRoomToSave } from '@incus/drivers/instance/capabilities/process-saving.js';
import type { Caller } from '../../../core/access/caller.js';
import { Log } from '../../../core/log.js';
import { keepsMemory } from '../../../core/keeps-memory.js';
import { InstanceStopService } from '../../lifecycle/instance-stop.service.js';
import { cannotMove, MemoryObstacles } from '../../placement/memory-obstacles.js';
import { MemoryDepartures } from '../memory/memory-departures.js';
import type { MoveOptions } from './move-planner.js';

const CAUSE = { reason: 'move', caller: undefined, detail: 'It has kept its memory' } as const;

/**
 * A container moves with its memory as a stopped one does: its volume has its saved state, or a ticket for it, and the target resumes from
 * that. So the rows alone decide where it runs (decisions 151 and 152).
 */
@Injectable()
export class MoveMemory {
  constructor(
    @Inject(MemoryObstacles) private readonly obstacles: MemoryObstacles,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
    @Inject(MemoryDepartures) private readonly departures: MemoryDepartures,
    @Log private readonly log: Log,
  ) {}

  /** See {@link MemoryDepartures.during}. */
  during(id: number, move: () => Promise<void>): Promise<void> {
    return this.departures.during(id, move);
  }

  /** For instances that stop together: none of them then waits while the memory of the next is sent ahead. */
  async sendAhead(instance: InstanceRecord, target: NodeRecord, options: MoveOptions): Promise<void> {
    const { memory, signal = new AbortController().signal } = options;
    if (memory !== undefined && keepsMemory(instance) && (await this.obstacles.of(instance, target)) === undefined)
      await this.departures.sendAhead(instance, target, signal);
  }

  /**
   * Stops the guest with its memory, if the move asks for that. Must be called while holding the instance's lock.
   * @returns For a guest that still runs although its memory was wanted, why. @throws Fault if the memory is required
   */
  async save(caller: Caller | undefined, instance: InstanceRecord, target: NodeRecord, options: MoveOptions): Promise<string | undefined> {
    const { memory, signal = new AbortController().signal } = options;
    if (memory === undefined || !keepsMemory(instance)) return undefined;
    try {
      const obstacle = await this.obstacles.of(instance, target);
      if (obstacle !== undefined) throw cannotMove(obstacle, memory);
      await this.stop(instance, target, signal);
      return undefined;
    } catch (error) {
      if (memory === 'required' || signal.aborted) throw error;
      const reason = messageOf(error);
      caller?.warn?.(`Instance ${quote(instance.name)} restarts. ${reason}`);
      this.log.warn({ reason, instance: instance.name }, 'a container restarts for its move');
      return reason;
    }
  }

  private async stop(instance: InstanceRecord, target: NodeRecord, signal: AbortSignal): Promise<void> {
    const transit = await this.departures.sendAhead(instance, target, signal);
    try {
      await this.stops.interruptWithMemory(instance, signal, CAUSE, transit);
    } catch (error) {
      // Deleted files that are still open make a state larger than the memory.
      if (transit === undefined || !isNoRoomToSave(error)) throw error;
      return this.stops.interruptWithMemory(instance, signal, CAUSE);
    }
    if (transit !== undefined) this.departures.sendState(instance);
  }
}
