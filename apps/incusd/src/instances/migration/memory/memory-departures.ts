import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { type GuestMemory, savesProcesses } from '@incus/drivers/instance/capabilities/process-saving.js';
import { Log } from '../../../core/log.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { driverRef } from '../../core/driver-ref.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { StateTransits, type Transit } from '../../guest/state-transits.js';
import { MemoryLink, newToken } from './memory-link.js';
import { TransitEnds } from './transit-ends.js';

/** The container may grow until its stop, and a state has more than the memory. */
const roomFor = ({ bytes }: GuestMemory): number => Math.ceil(bytes * 1.25) + 64 * 1024 ** 2;

interface Departure {
  isTried?: boolean;
  transit?: Transit;
  link?: MemoryLink;
  isAhead?: boolean;
  /** Never rejects. */
  sent?: Promise<void>;
}

/** Sends the memory of containers to the target of their move, most of it while they run (decision 152). */
@Injectable()
export class MemoryDepartures {
  private readonly departures = new Map<number, Departure>();

  constructor(
    @PeersOf private readonly peers: Peers,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(StateTransits) private readonly transits: StateTransits,
    @Inject(TransitEnds) private readonly ends: TransitEnds,
    @Log private readonly log: Log,
  ) {}

  /** @param move The whole move, with the start on either member. */
  async during(id: number, move: () => Promise<void>): Promise<void> {
    const departure: Departure = {};
    this.departures.set(id, departure);
    try {
      await move();
    } finally {
      this.departures.delete(id);
      await this.end(id, departure);
    }
  }

  /** Only its first call in a move sends. @returns Where to save the state. Undefined: it has to travel in the volume. */
  async sendAhead(instance: InstanceRecord, target: NodeRecord, signal: AbortSignal): Promise<Transit | undefined> {
    const departure = this.departures.get(instance.id);
    // In a second attempt of the move, the same ticket would name the first attempt's state on the target.
    if (departure === undefined || departure.sent !== undefined || target.id === instance.nodeId) return undefined;
    if (departure.isTried !== true) {
      departure.isTried = true;
      await this.begin(departure, instance, target, signal).catch((error: unknown) => {
        signal.throwIfAborted();
        departure.link?.abort();
        this.log.warn({ reason: messageOf(error), instance: instance.name }, 'could not send the memory of a container ahead');
      });
    }
    return departure.isAhead === true ? departure.transit : undefined;
  }

  /** Begins to send the saved state. The volumes travel at the same time, and the start on the target waits for it. */
  sendState({ id, name }: InstanceRecord): void {
    const departure = this.departures.get(id);
    if (departure?.link === undefined) return;
    const { link } = departure;
    departure.sent = link.sendState().catch((error: unknown) => {
      link.abort();
      if (this.departures.has(id)) this.log.warn({ reason: messageOf(error), instance: name }, 'could not send the memory of a container');
    });
  }

  private async begin(departure: Departure, instance: InstanceRecord, target: NodeRecord, signal: AbortSignal): Promise<void> {
    const driver = this.runtime.driver(instance.type);
    const memory = savesProcesses(driver) ? await driver.memoryOf(driverRef(instance)) : undefined;
    if (memory === undefined) return;
    departure.transit = await this.transits.open(instance.id, newToken(), roomFor(memory));
    departure.link = await MemoryLink.connect(this.peers, target, departure.transit);
    await departure.link.sendAhead(instance.nodeId, memory, signal);
    departure.isAhead = true;
  }

  private async end(id: number, { transit, link, sent }: Departure): Promise<void> {
    if (transit === undefined) return;
    // The target of a group's way back starts the container only after the move.
    if (!this.runtime.isRunning(id)) await sent;
    link?.abort();
    await sent;
    void this.ends.end(transit);
  }
}
