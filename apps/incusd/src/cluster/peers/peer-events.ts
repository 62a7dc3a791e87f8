import type { TLSSocket } from 'node:tls';
import { WebSocket } from 'ws';
import type { Event } from '@incus/api/server/event.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { EventHub } from '../../core/events/event-hub.js';
import type { Log } from '../../core/log.js';
import { PeerOperations } from './peer-operations.js';
import type { Peers } from '../../core/member/peers.js';
import { everyRound } from '../../core/member/rounds.js';

/** A member that has joined or returned is subscribed to within this time. */
const EVERY_MS = 500;

/** The event types taken from other members. Lifecycle events of transactions arrive by the log instead. */
const PATH = '/1.0/events?type=operation,logging,lifecycle&all-projects=true&local=true';

/** Subscribes to the events of the other members, so that clients of this member get the events of the whole cluster. */
export class PeerEvents {
  private readonly sockets = new Map<number, WebSocket>();
  private readonly operations: PeerOperations;
  private endRounds = (): void => undefined;

  constructor(
    private readonly store: Pick<Store, 'log'>,
    private readonly hub: EventHub,
    private readonly peers: Peers,
    private readonly log: Log,
  ) {
    this.operations = new PeerOperations(
      (event) => hub.relay(event),
      (node, id) => peers.operationOn(node, id),
    );
  }

  start(): void {
    this.round();
    this.endRounds = everyRound(this.store, EVERY_MS, () => this.round());
  }

  stop(): void {
    this.endRounds();
    for (const socket of this.sockets.values()) socket.terminate();
    this.sockets.clear();
  }

  /** Whether work with this id runs on another member. */
  isRunning(operation: string): boolean {
    return this.operations.isRunning(operation);
  }

  private round(): void {
    this.hub.hearsOthers = this.peers.hearsOthers();
    const nodes = this.hub.hearsOthers ? this.peers.others().filter((node) => this.peers.isUp(node)) : [];
    for (const [id, socket] of this.sockets) if (!nodes.some((node) => node.id === id)) socket.terminate();
    for (const node of nodes) if (!this.sockets.has(node.id)) this.listen(node);
    // A member that is not subscribed to on purpose does not count as silent.
    if (!this.hub.hearsOthers) return;
    for (const node of this.peers.others())
      if (!this.peers.isReachable(node)) this.operations.missing(node, this.peers.silentMs(node.identity?.member ?? ''));
  }

  private listen(node: NodeRecord): void {
    const client = this.peers.clientOf(node);
    const { agent } = client.options('GET', PATH, {});
    const socket = new WebSocket(`wss://${node.address}${PATH}`, { agent: agent as never, rejectUnauthorized: false });
    this.sockets.set(node.id, socket);
    socket.once('upgrade', (response) => {
      try {
        client.checkPeer(response.socket as TLSSocket);
      } catch (error) {
        socket.emit('error', error);
      }
    });
    socket.once('open', () => void this.operations.catchUp(node).catch((error: unknown) => socket.emit('error', error)));
    socket.on('message', (data: Buffer) => {
      const event = JSON.parse(data.toString('utf8')) as Event;
      this.operations.heard(node, event);
      this.hub.relay(event);
    });
    socket.on('error', (error) => {
      this.log.debug({ err: error, member: node.name }, 'lost the event stream of a member; reconnecting');
      socket.terminate();
    });
    socket.once('close', () => {
      if (this.sockets.get(node.id) === socket) this.sockets.delete(node.id);
    });
  }
}
