import { Inject, Injectable } from '@nestjs/common';
import type { WebSocket } from 'ws';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { receiveDocument, sendDocument } from '@incus/drivers/storage/transport/channel.js';
import { LiveConnections } from '../live/live-connections.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { Log } from '../../../core/log.js';
import { StoreOf } from '../../../core/store.port.js';
import { OfferSchema } from './move-protocol.js';
import { refusalOf } from '../ends/move-refusals.js';
import { watchPeer } from '../ends/peer-watch.js';
import { WebSocketChannel } from '../../../storage/migration/websocket-channel.js';
import { IncomingVolumes } from './incoming-volumes.js';
import { MoveArrival } from './move-arrival.js';

/** How long this replica may take to apply what the source committed before its offer. */
const CATCH_UP_MS = 10_000;

/** The target of a move between members. `MoveDeparture` is the source. */
@Injectable()
export class MoveReception {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(IncomingVolumes) private readonly volumes: IncomingVolumes,
    @Inject(MoveArrival) private readonly arrival: MoveArrival,
    @Inject(LiveConnections) private readonly connections: LiveConnections,
    @PeersOf private readonly peers: Peers,
    @Log private readonly log: Log,
  ) {}

  /** Resolves when the move has succeeded or failed. */
  async receive(socket: WebSocket): Promise<void> {
    const channel = new WebSocketChannel(socket);
    const abort = new AbortController();
    socket.once('close', () => abort.abort(new Fault('internal', 'The connection was closed')));
    try {
      await this.take(channel, abort.signal);
    } catch (error) {
      this.log.warn({ reason: messageOf(error) }, 'incoming move failed');
      // Best effort: if the connection is lost, the source reports that.
      await sendDocument(channel, refusalOf(error)).catch(() => undefined);
    } finally {
      channel.close();
    }
  }

  private async take(channel: WebSocketChannel, signal: AbortSignal): Promise<void> {
    const offered = OfferSchema.safeParse(await receiveDocument(channel));
    if (!offered.success) throw invalid('Invalid instance offer');
    const offer = offered.data;
    await this.store.caughtUp(CATCH_UP_MS);
    const plan = await this.volumes.plan(offer);
    const live = offer.live === undefined ? undefined : this.connections.expect(offer.token, signal);
    const source = this.store.readNow((view) => findNodeById(view, plan.instance.nodeId));
    const stopWatching = source === undefined ? undefined : watchPeer(this.peers, source, channel);
    const release = (): void => {
      live?.end();
      stopWatching?.();
    };
    await this.arrival.receive(offer, plan, { channel, signal, live, release });
  }
}
