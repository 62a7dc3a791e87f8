import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Log } from '../../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { retrying } from '../../../core/retries.js';
import { StoreOf } from '../../../core/store.port.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { SavedMemory } from '../../guest/saved-state.js';
import { StateTransits, type Transit } from '../../guest/state-transits.js';

const NOT_KEPT = 'could not keep the memory of a container after its move';

/** The state may be the only one, so it outlasts a lost quorum, a pool that is late, and the end of this daemon. */
const pauseAfter = (error: unknown): number | undefined => (error instanceof Fault && error.kind === 'unavailable' ? 2_000 : undefined);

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

  /** Takes the instance's lock. Never rejects. @returns The instance, if it is here and has not started since its move. */
  async end(transit: Transit): Promise<InstanceRecord | undefined> {
    const waiting = await retrying(() => this.keep(transit), pauseAfter).catch(this.warning(transit, NOT_KEPT));
    await this.transits.remove(transit).catch(this.warning(transit, 'could not free the memory that a move has used'));
    return waiting;
  }

  /** The lock also waits for a start that is reading the state. */
  private async keep(transit: Transit): Promise<InstanceRecord | undefined> {
    const id = transit.instanceId;
    if ((await this.ownInstance(id)) === undefined) return undefined;
    return this.runtime.exclusive(id, 'stop', async () => {
      const instance = await this.ownInstance(id);
      if (instance === undefined || !(await this.memory.hasTicket(instance, transit))) return undefined;
      await this.memory.storeInVolume(instance, transit).catch(this.warning(transit, NOT_KEPT));
      return this.ownInstance(id);
    });
  }

  private async ownInstance(id: number): Promise<InstanceRecord | undefined> {
    const instance = await this.store.read((view) => findInstanceById(view, id));
    return instance?.nodeId === this.thisMember.id ? instance : undefined;
  }

  private warning({ instanceId }: Transit, text: string): (error: unknown) => undefined {
    return (error) => void this.log.warn({ reason: messageOf(error), id: instanceId }, text);
  }
}
