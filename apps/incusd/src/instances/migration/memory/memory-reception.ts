import { Inject, Injectable } from '@nestjs/common';
import type { WebSocket } from 'ws';
import { Fault, invalid } from '@incus/base/fault.js';
import { receiveDocument, sendDocument } from '@incus/drivers/storage/transport/channel.js';
import { clock } from '../../../core/clock.js';
import { Log } from '../../../core/log.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { WebSocketChannel } from '../../../storage/migration/websocket-channel.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { StateTransits, type Transit } from '../../guest/state-transits.js';
import { MaintenancePower } from '../../lifecycle/maintenance-power.service.js';
import { refusalOf } from '../ends/move-refusals.js';
import { watchPeer } from '../ends/peer-watch.js';
import { MemoryOfferSchema } from './memory-protocol.js';
import { TransitEnds } from './transit-ends.js';

/** Within this time a commit that was under way is applied, and a source that lives starts the container or takes it back. */
const SOURCE_WAIT_MS = 5_000;

/** The target's end of the connection that `memory-protocol.ts` describes. */
@Injectable()
export class MemoryReception {
  constructor(
    @PeersOf private readonly peers: Peers,
    @Inject(StateTransits) private readonly transits: StateTransits,
    @Inject(TransitEnds) private readonly ends: TransitEnds,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(MaintenancePower) private readonly power: MaintenancePower,
    @Log private readonly log: Log,
  ) {}

  /** The source logs an error. */
  async receive(socket: WebSocket): Promise<void> {
    const channel = new WebSocketChannel(socket);
    const closed = new AbortController();
    socket.once('close', () => closed.abort(new Fault('internal', 'The connection was closed')));
    await this.serve(channel, closed.signal).catch((error: unknown) => Promise.allSettled([sendDocument(channel, refusalOf(error))]));
    channel.close();
  }

  private async serve(channel: WebSocketChannel, closed: AbortSignal): Promise<void> {
    const offer = MemoryOfferSchema.safeParse(await receiveDocument(channel)).data;
    const sender = offer && this.peers.find(offer.sender);
    if (offer === undefined || sender === undefined) throw invalid('Invalid offer of memory');
    const transit = await this.transits.open(offer.instance, offer.token, 2 * offer.bytes);
    const stopWatching = watchPeer(this.peers, sender, channel);
    try {
      transit.arrival = this.take(transit, channel, closed);
      await transit.arrival;
      await transit.area.dropAhead();
      await sendDocument(channel, {});
      // The source sends nothing more.
      await Promise.allSettled([receiveDocument(channel)]);
    } finally {
      stopWatching();
      void this.afterMove(transit);
    }
  }

  /** A source that dies after the commit asks for no start. Never rejects. */
  private async afterMove(transit: Transit): Promise<void> {
    if (!this.runtime.isRunning(transit.instanceId)) await clock.sleep(SOURCE_WAIT_MS);
    const waiting = await this.ends.end(transit);
    if (waiting?.config['volatile.last_state.power'] !== 'RUNNING') return;
    await this.power
      .startAgain(undefined, waiting, new AbortController().signal)
      .catch((err: unknown) => this.log.error({ err, instance: waiting.name }, 'could not start a container that its source has left'));
  }

  private async take({ area }: Transit, channel: WebSocketChannel, closed: AbortSignal): Promise<void> {
    await sendDocument(channel, {});
    await area.receiveAhead(channel, closed);
    await sendDocument(channel, {});
    await area.receiveState(channel, closed);
  }
}
