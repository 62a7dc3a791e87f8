import { Inject, Injectable } from '@nestjs/common';
import type { WebSocket } from 'ws';
import { conflict, Fault, invalid } from '@incus/base/fault.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findReplica } from '@incus/db/repositories/replication/replicas.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { receiveDocument, sendDocument } from '@incus/drivers/storage/transport/channel.js';
import { refusalOf } from '../../../instances/migration/ends/move-refusals.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { watchPeer } from '../../../instances/migration/ends/peer-watch.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { WebSocketChannel } from '../../../storage/migration/websocket-channel.js';
import { GreetingSchema } from '../core/protocol.js';
import { ReplicaSessions } from './replica-sessions.js';

/** The receiver's end of the connection that `protocol.ts` describes. */
@Injectable()
export class ReplicaReception {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(ReplicaSessions) private readonly sessions: ReplicaSessions,
  ) {}

  /** The sender records and logs an error. */
  async receive(socket: WebSocket): Promise<void> {
    const [channel, closed] = [new WebSocketChannel(socket), new AbortController()];
    socket.once('close', () => closed.abort(new Fault('internal', 'The connection was closed')));
    const answer = await this.serve(channel, closed.signal).then(() => ({}), refusalOf);
    // If the connection is lost, the sender reports that.
    await Promise.allSettled([sendDocument(channel, answer)]);
    channel.close();
  }

  private async serve(channel: WebSocketChannel, closed: AbortSignal): Promise<void> {
    const greeting = GreetingSchema.safeParse(await receiveDocument(channel)).data;
    if (greeting === undefined) throw invalid('Invalid replication greeting');
    const { row, sender } = await this.store.read((view) => ({
      row: findReplica(view, greeting.instance, this.thisMember.id),
      sender: findNodeById(view, greeting.sender),
    }));
    if (row === undefined || sender === undefined) throw conflict('This member keeps no replica of the instance');
    const stopWatching = watchPeer(this.peers, sender, channel);
    await this.sessions.run(row.id, greeting, channel, closed).finally(stopWatching);
  }
}
