import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Log } from '../../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { SavedMemory } from '../../guest/saved-state.js';
import { StateTransits, type Transit } from '../../guest/state-transits.js';

/** Frees the memory that a state took during a move. A container that is here and has not resumed yet gets the state into its volume. */
@Injectable()
export class TransitEnds {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SavedMemory) private readonly memory: SavedMemory,
    @Inject(StateTransits) private readonly transits: StateTransits,
    @Log private readonly log: Log,
  ) {}

  /** At the start of the daemon, before any instance starts. They end in the background. */
  async adoptLeftovers(): Promise<void> {
    for (const transit of await this.transits.adoptLeftovers()) void this.end(transit);
  }

  /** Takes the instance's lock. Never rejects. */
  async end(transit: Transit): Promise<void> {
    const warn = (text: string) => (error: unknown) => this.log.warn({ reason: messageOf(error), id: transit.instanceId }, text);
    await this.keep(transit).catch(warn('could not keep the memory of a container after its move'));
    await this.transits.remove(transit).catch(warn('could not free the memory that a move has used'));
  }

  private async ownInstance(id: number): Promise<InstanceRecord | undefined> {
    const instance = await this.store.read((view) => findInstanceById(view, id));
    return instance?.nodeId === this.thisMember.id ? instance : undefined;
  }

  /** The lock also waits for a start that is reading the state. */
  private async keep(transit: Transit): Promise<void> {
    const id = transit.instanceId;
    if ((await this.ownInstance(id)) === undefined) return;
    await this.runtime.exclusive(id, 'move', async () => {
      const instance = await this.ownInstance(id);
      if (instance?.stateful === true) await this.memory.storeInVolume(instance, transit);
    });
  }
}
