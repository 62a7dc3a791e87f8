import { Inject, Injectable } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import { messageOf } from '@incus/base/fault.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../../core/access/caller.js';
import { Log } from '../../../core/log.js';
import { keepsMemory } from '../../../core/keeps-memory.js';
import { InstanceStopService } from '../../lifecycle/instance-stop.service.js';
import { cannotMove, MemoryObstacles } from '../../placement/memory-obstacles.js';
import type { MoveOptions } from './move-planner.js';

/**
 * A container moves with its memory as a stopped one does: its saved state is in its volume, and the target resumes from it. So the
 * rows alone decide where it runs (decision 151).
 */
@Injectable()
export class MoveMemory {
  constructor(
    @Inject(MemoryObstacles) private readonly obstacles: MemoryObstacles,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
    @Log private readonly log: Log,
  ) {}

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
      await this.stops.interruptWithMemory(instance, signal, { reason: 'move', caller: undefined, detail: 'It has kept its memory' });
      return undefined;
    } catch (error) {
      if (memory === 'required' || signal.aborted) throw error;
      const reason = messageOf(error);
      caller?.warn?.(`Instance ${quote(instance.name)} restarts. ${reason}`);
      this.log.warn({ reason, instance: instance.name }, 'a container restarts for its move');
      return reason;
    }
  }
}
