import type { SecureContext } from 'node:tls';
import * as grpc from '@grpc/grpc-js';
import type { LogPeer } from '../../ports/replicated-log.js';
import type { MessageOf, RaftMessage } from '../../raft/messages.js';
import { type MemberId, memberId } from '../../raft/types.js';
import { Dialer } from './dialer.js';
import { BATCH, decodeHeard, eachField, PROTOCOL_VERSION, readRequestBatch } from './feed-codec.js';
import type { Farewell, FeedName } from './feeds.js';
import type { ListenerCall } from './feed-server.js';
import { IncomingConnection, type IncomingOwner } from './incoming-connection.js';
import { type LeaderReport, LinkLife } from './link-life.js';
import { readMessage, writeMessage } from './message-codec.js';
import { OutgoingFeed } from './outgoing-feed.js';
import { isSameList, type OwnState, type Ping, PingReader, REST, writePing } from './ping.js';
import { Malformed } from './protobuf.js';
import { RequestDesk } from './request-desk.js';
import type { DropReason, TransportListener, TransportPeer } from './transport.js';
import type { TransportLimits } from './transport-options.js';
import type { SelfReport, Witness } from './witness.js';

/** What all links of a transport share. */
export interface LinkOwner {
  readonly cluster: string;
  readonly self: MemberId;
  readonly limits: TransportLimits;
  /** What this member's calls say of it. */
  readonly report: SelfReport;
  readonly witness: Witness;
  /** The same object for as long as nothing in it changes. */
  state(): OwnState;
  /** A peer that leads has reported a different list of the members that it hears. */
  reportChanged(): void;
  /** The current one: identities change. */
  context(): SecureContext;
  /** Undefined before the start and after the end. */
  listener(): TransportListener | undefined;
  dropped(reason: DropReason, count?: number): void;
  /** The peer says that this member takes no further part. */
  dismissed(by: MemberId, farewell: Farewell): void;
  /** Cuts whatever the peer opened. */
  cut(fingerprint: string): void;
}

/**
 * All that goes on between this member and one other, as long as address and certificate stay the same. Two directions that
 * break independently: it listens to us (`attach`), we listen to it (`dialer`).
 */
export class PeerLink {
  readonly id: MemberId;
  readonly desk: RequestDesk;
  private readonly feeds: { readonly [feed in FeedName]: OutgoingFeed };
  private readonly listeners = new Map<FeedName, ListenerCall>();
  private readonly dialer: Dialer;
  private readonly snapshotDialer: Dialer;
  private readonly life: LinkLife;
  /** If the peer leads: the members that it hears. */
  hears: readonly MemberId[] = [];
  /** What the last ping said. */
  private told: OwnState | undefined;
  /** A batch has come since the peer was last told so. */
  private owesReceipt = false;
  private snapshotAt = 0;
  private answeredAt = 0;
  private pingId = 0;
  /** The next message takes a ping along. */
  private isPingDue = false;
  private rttMs: number | undefined;
  private isFull = false;
  private isStalled = false;
  private note = '';
  /** The process that listens to us. */
  private listenerStart = 0;
  /** Since when the peer refuses this member as another's twin. */
  private twinSince: number | undefined;

  constructor(
    readonly peer: LogPeer,
    private readonly owner: LinkOwner,
  ) {
    const { limits } = owner;
    this.id = memberId(peer.id);
    this.life = new LinkLife(limits);
    this.feeds = {
      messages: new OutgoingFeed(limits, false),
      // Its listener comes only after it was told that there is something.
      snapshots: new OutgoingFeed(limits, true),
      requests: new OutgoingFeed(limits, false),
    };
    this.desk = new RequestDesk(this.id, this.feeds.requests, limits.requestsMax, () => owner.listener());
    this.dialer = this.makeDialer(['messages', 'requests'], true);
    this.snapshotDialer = this.makeDialer(['snapshots'], false);
  }

  start(): void {
    this.dialer.connect();
  }

  /** Resolves when the first call to the peer was answered, or failed. */
  greeted(): Promise<void> {
    return this.dialer.attempted;
  }

  stop(): void {
    this.dialer.stop();
    this.snapshotDialer.stop();
    const { messages, requests, snapshots } = this.feeds;
    for (const feed of [messages, requests, snapshots]) this.owner.dropped('away', feed.clear());
    this.owner.cut(this.peer.fingerprint);
    this.desk.broken();
  }

  state(): TransportPeer {
    const lastHeardMs = this.life.lastHeardMs(performance.now());
    const { messages, snapshots, requests } = this.feeds;
    return {
      id: this.id,
      connected: messages.isAttached && this.dialer.isOpen && lastHeardMs !== undefined && lastHeardMs <= this.owner.limits.silentMs,
      lastHeardMs,
      isFull: this.isFull,
      isStalled: this.isStalled,
      note: this.note,
      rttMs: this.rttMs,
      queuedBytes: messages.queuedBytes + snapshots.queuedBytes + requests.queuedBytes,
    };
  }

  send(message: RaftMessage): void {
    const { messages } = this.feeds;
    const reason = message.kind === 'snapshot' ? this.sendSnapshot(message) : this.push(messages, message);
    if (reason !== undefined) return this.owner.dropped(reason);
    if (this.isPingDue) this.sendPing();
    if (this.owesReceipt) this.sendReceipt();
  }

  isHeardWithin(ms: number, now: number): boolean {
    return this.life.peerCanRest && (this.life.lastHeardMs(now) ?? ms) < ms;
  }

  /** Whether another process than the one that listens to us calls itself the same, and both are there. */
  isTwin({ start }: SelfReport): boolean {
    if (!this.feeds.messages.isAttached || this.listenerStart === 0 || start === 0 || start === this.listenerStart) return false;
    this.check();
    return this.life.isResting || performance.now() - this.life.listenerHeardAt < this.owner.limits.silentMs;
  }

  /** The other side called to listen. */
  attach(name: FeedName, { start }: SelfReport, call: ListenerCall): void {
    this.listenerStart = start;
    const feed = this.feeds[name];
    // Told, so that it need not find out by silence.
    this.listeners.get(name)?.emit('error', { code: grpc.status.ABORTED, details: 'Replaced by a newer call' });
    this.listeners.set(name, call);
    const written = { write: (batch: Buffer, taken: () => void) => call.write(batch, taken) };
    this.owner.dropped('away', feed.attach(written));
    if (name === 'requests') this.desk.broken();
    const gone = (): void => {
      if (this.listeners.get(name) === call) this.listeners.delete(name);
      const wasAttached = feed.isAttached;
      this.owner.dropped('away', feed.detach(written));
      if (name === 'requests' && wasAttached && !feed.isAttached) this.desk.broken();
      if (name !== 'messages' || feed.isAttached) return;
      this.owner.dropped('away', this.feeds.snapshots.clear());
      this.reconsider('unknown', performance.now());
    };
    call.on('cancelled', gone);
    call.on('close', gone);
    call.on('data', (bytes: Buffer) => this.heard(name, bytes));
    call.resume();
    this.isHeard();
    if (name !== 'messages') return;
    this.life.listenerHeard(performance.now());
    this.pingNow();
    // It is there, so there is no reason to wait any longer with listening to it.
    this.dialer.connect();
    this.noteReached();
  }

  /** Called every `pingMs`. @param restMs Pause between two pings while the link rests. */
  ping(report: LeaderReport, now: number, restMs: number): void {
    const { messages, snapshots } = this.feeds;
    if (!messages.isAttached) return;
    // The first note may have led to a connection that failed.
    if (!snapshots.isAttached && snapshots.queuedBytes > 0) this.noteSnapshots();
    if (this.reconsider(report, now)) return;
    const need = this.life.need(report, now, restMs);
    if (need === 'now' || this.isPingDue) this.sendPing();
    else this.isPingDue = need === 'late' || this.told !== this.owner.state();
  }

  pingNow(): void {
    if (this.feeds.messages.isAttached) this.sendPing();
  }

  /** Lets the link rest, or ends that. @returns Whether a ping was sent for it. */
  reconsider(report: LeaderReport, now: number): boolean {
    const hasChanged = this.life.reconsider(this.feeds.messages.isAttached ? report : 'unknown', now);
    if (hasChanged) this.pingNow();
    return hasChanged;
  }

  /** Tests a resting link, no more often than one that is awake. */
  check(): void {
    if (this.life.isResting && this.life.sincePingMs(performance.now()) > 2 * this.owner.limits.pingMs) this.pingNow();
  }

  /** Cuts what has been silent for too long. Not called when this member itself was held up: then nobody had a chance. */
  judge(now: number): void {
    const { deadMs, snapshotIdleMs } = this.owner.limits;
    if ((this.snapshotDialer.openForMs() ?? 0) > snapshotIdleMs && now - this.snapshotAt > snapshotIdleMs) this.snapshotDialer.cut();
    const { life } = this;
    if (life.isResting) return;
    if (this.feeds.messages.isAttached && now - life.listenerHeardAt > deadMs) {
      life.listenerHeardAt = now;
      this.owner.cut(this.peer.fingerprint);
    }
    if (now - life.batchAt > deadMs && (this.dialer.openForMs() ?? 0) > deadMs) this.dialer.cut();
  }

  private noteReached(): void {
    if (this.feeds.messages.isAttached && this.dialer.isOpen) this.owner.listener()?.reached(this.id);
  }

  private sendPing(): void {
    this.isPingDue = false;
    const state = this.owner.state();
    const ping = { ...state, id: this.pingId + 1, start: this.owner.report.start, rest: this.life.rest };
    const isSent = this.feeds.messages.push((writer) => writePing(writer, ping)) === undefined;
    this.told = isSent ? state : undefined;
    if (!isSent) return;
    this.pingId = ping.id;
    this.life.pingSent(performance.now());
  }

  /** Goes with a message, and saves the separate answer that the peer would get now and then. */
  private sendReceipt(): void {
    const now = performance.now();
    if (now - this.answeredAt < this.owner.limits.pingMs / 4) return;
    if (this.feeds.messages.push((writer) => writer.bool(BATCH.receipt, true)) !== undefined) return;
    this.owesReceipt = false;
    this.answeredAt = now;
  }

  private sendSnapshot(message: MessageOf<'snapshot'>): DropReason | undefined {
    const { snapshots } = this.feeds;
    if (snapshots.isAttached) return this.push(snapshots, message);
    // If the note finds no way, the part would wait for nothing.
    return this.noteSnapshots() ?? this.push(snapshots, message);
  }

  private noteSnapshots(): DropReason | undefined {
    return this.feeds.messages.push((writer) => writer.bool(BATCH.snapshots, true));
  }

  private push(feed: OutgoingFeed, message: RaftMessage): DropReason | undefined {
    return feed.push((writer) => writer.nested(BATCH.messages, () => writeMessage(writer, message)));
  }

  private heard(name: FeedName, bytes: Buffer): void {
    let ping: number;
    try {
      ping = decodeHeard(bytes);
    } catch (error) {
      if (!(error instanceof Malformed)) throw error;
      this.owner.dropped('malformed');
      return;
    }
    this.isHeard();
    if (name === 'messages') this.life.listenerHeard(performance.now());
    if (ping !== 0 && ping === this.pingId) this.rttMs = this.life.sincePingMs(performance.now());
  }

  private isHeard(): void {
    this.life.heard(performance.now());
  }

  private makeDialer(feeds: readonly FeedName[], isKept: boolean): Dialer {
    const { limits } = this.owner;
    const keepAliveMs = isKept ? undefined : limits.deadMs;
    const open = (connection: IncomingOwner): IncomingConnection => listenTo(this.peer, this.owner, feeds, keepAliveMs, connection);
    const { backoffMs, backoffMsMax } = limits;
    return new Dialer(
      { backoffMs, backoffMsMax, isKept, open },
      {
        opened: () => {
          this.twinSince = undefined;
          this.isHeard();
          this.life.batchAt = performance.now();
          if (isKept) this.noteReached();
        },
        batch: (feed, bytes) => this.batch(feed, bytes),
        closed: () => {
          if (!isKept) return;
          this.desk.broken();
          this.life.peerSaid(REST.unknown, performance.now());
          this.hears = [];
        },
        dismissed: (farewell) => this.owner.dismissed(this.id, farewell),
        dropped: (reason) => this.callFailed(reason),
      },
    );
  }

  private callFailed(reason: DropReason): void {
    this.owner.dropped(reason);
    if (reason !== 'twin') this.twinSince = undefined;
    if (reason === 'not-listening' && !this.feeds.messages.isAttached) this.owner.listener()?.gone(this.id);
    if (reason === 'forgot') this.owner.listener()?.refused(this.id, 'forgot');
    if (reason !== 'twin') return;
    // The other one may be a process that ended, whose connection did not yet.
    this.twinSince ??= performance.now();
    if (performance.now() - this.twinSince > this.owner.limits.twinMs) this.owner.listener()?.refused(this.id, 'twin');
  }

  private batch(feed: FeedName, bytes: Buffer): void {
    this.isHeard();
    if (feed === 'requests') {
      readRequestBatch(bytes, {
        request: (id, content) => void this.desk.requested(id, content),
        answer: (id, content) => this.desk.answered(id, content),
        malformed: () => this.owner.dropped('malformed'),
      });
      return;
    }
    if (feed === 'snapshots') this.snapshotAt = performance.now();
    else this.life.batchAt = performance.now();
    this.messageBatch(feed, bytes);
  }

  private messageBatch(feed: FeedName, bytes: Buffer): void {
    const envelope = { cluster: this.owner.cluster, from: this.id, to: this.owner.self };
    const ping = new PingReader();
    const now = performance.now();
    // Before the messages: the reply to one of them takes the receipt along.
    this.owesReceipt = this.life.peerCanRest;
    eachField(bytes, { malformed: () => this.owner.dropped('malformed') }, (reader) => {
      if (reader.field === BATCH.messages) this.owner.listener()?.message(readMessage(reader.nested(), envelope));
      else if (reader.field === BATCH.receipt) this.life.listenerHeard(now);
      else if (reader.field === BATCH.snapshots && reader.bool()) this.snapshotDialer.connect();
      else ping.read(reader);
    });
    if (ping.id !== 0) this.pinged(ping, now);
    // Long batches hold up pings; while they come, the other side learns now and then that they do.
    if (ping.id === 0 && now - this.answeredAt < 2 * this.owner.limits.pingMs) return;
    this.answeredAt = now;
    this.dialer.answer(feed === 'snapshots' ? 'messages' : feed, ping.id);
  }

  private pinged(ping: Ping, now: number): void {
    this.isFull = ping.isFull;
    this.life.peerSaid(ping.rest, now);
    this.owner.witness.heard(this.id, ping);
    if (!isSameList(ping.hears, this.hears)) {
      this.hears = ping.hears;
      this.owner.reportChanged();
    }
    if (ping.note === this.note && ping.isStalled === this.isStalled) return;
    this.isStalled = ping.isStalled;
    this.note = ping.note;
    this.owner.listener()?.noteHeard();
  }
}

/** One attempt. @param keepAliveMs Undefined: pings of our own watch over the other side. */
export function listenTo(
  peer: LogPeer,
  owner: LinkOwner,
  feeds: readonly FeedName[],
  keepAliveMs: number | undefined,
  connection: IncomingOwner,
): IncomingConnection {
  const { cluster, self, limits } = owner;
  const options = {
    address: peer.address,
    fingerprint: peer.fingerprint,
    context: owner.context(),
    subscription: { version: PROTOCOL_VERSION, cluster, from: self, to: memberId(peer.id), ...owner.report },
    feeds,
    handshakeMs: limits.handshakeMs,
    windowBytes: limits.windowBytes,
    // A batch is closed by the item that fills it.
    batchBytesMax: limits.batchBytesMax + limits.messageBytesMax,
    keepAliveMs,
  };
  return new IncomingConnection(options, connection);
}
