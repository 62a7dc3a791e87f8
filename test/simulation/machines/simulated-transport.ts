import type { LogFormerPeer, LogIndex, LogPeer, ProposalFate } from '@incus/cluster/ports/replicated-log.js';
import type { RaftMessage } from '@incus/cluster/raft/messages.js';
import { type MemberId, memberId } from '@incus/cluster/raft/types.js';
import type { MemberSettings } from '@incus/cluster/runtime/options.js';
import { readRequestBatch } from '@incus/cluster/runtime/transport/feed-codec.js';
import { readMessage, writeMessage } from '@incus/cluster/runtime/transport/message-codec.js';
import { OutgoingFeed } from '@incus/cluster/runtime/transport/outgoing-feed.js';
import { ProtobufReader, ProtobufWriter } from '@incus/cluster/runtime/transport/protobuf.js';
import { RequestDesk, unanswered } from '@incus/cluster/runtime/transport/request-desk.js';
import type { Transport, TransportListener, TransportPeer } from '@incus/cluster/runtime/transport/transport.js';
import { type SelfReport, Witness } from '@incus/cluster/runtime/transport/witness.js';

/** What crosses the network. Each says which process it comes from. */
export type Packet = { readonly from: MemberId; readonly to: MemberId; readonly start: number } & (
  | { readonly kind: 'call' | 'ping'; readonly kept: LogIndex }
  /** `caller`: the process that is answered. */
  | { readonly kind: 'welcome' | 'forgot'; readonly caller: number }
  /** There is a machine, and no process that listens. */
  | { readonly kind: 'nobody' }
  | { readonly kind: 'message'; readonly bytes: Uint8Array }
  | { readonly kind: 'requests'; readonly number: number; readonly bytes: Uint8Array }
);

export interface SimulatedNetwork {
  /** The number of the next process; ascends. */
  nextStart(): number;
  post(packet: Packet): void;
  /** For whoever checks what members say. */
  says(message: RaftMessage): void;
}

const PING_MS = 250;
const MiB = 1024 * 1024;
const LIMITS = { messageBytesMax: 16 * MiB, queueBytesMax: 64 * MiB, batchBytesMax: MiB };
const REQUESTS_MAX = 256;

/** One other member, as seen from here. */
class Peer {
  heardAt: number | undefined;
  /** The newest process that anything came from: connections of one before it are gone. */
  newest = 0;
  /** The process of the peer that listens to this one. */
  welcomedBy = 0;
  /** The process of the peer that this one listens to. */
  listensTo = 0;
  readonly desk: RequestDesk;
  readonly requests = new OutgoingFeed(LIMITS, false);
  /** Batches that came: none counts twice. */
  readonly seen = new Set<string>();
  answered: () => void = () => undefined;
  readonly greeted = new Promise<void>((resolve) => (this.answered = resolve));

  constructor(
    readonly id: MemberId,
    listener: () => TransportListener | undefined,
  ) {
    this.desk = new RequestDesk(id, this.requests, REQUESTS_MAX, listener);
  }
}

/**
 * What the production transport promises, over a network that keeps less: messages are lost, doubled and overtaken. Formats, requests
 * and the refusal of members that forgot are the production ones.
 */
export class SimulatedTransport implements Transport {
  private readonly self: MemberId;
  private readonly cluster: string;
  private readonly report: SelfReport;
  private readonly witness = new Witness();
  private peersNow = new Map<MemberId, Peer>();
  private listener: TransportListener | undefined;
  private timer: NodeJS.Timeout | undefined;
  private sent = 0;

  constructor(
    { identity, peers }: Pick<MemberSettings, 'identity' | 'peers'>,
    kept: LogIndex,
    private readonly network: SimulatedNetwork,
  ) {
    this.self = memberId(identity.self);
    this.cluster = identity.cluster;
    this.report = { start: network.nextStart(), kept };
    this.setPeers(peers);
  }

  async start(listener: TransportListener): Promise<void> {
    this.listener = listener;
    this.greet();
    this.timer = setInterval(() => this.greet(), PING_MS);
  }

  send(message: RaftMessage): void {
    const peer = this.peersNow.get(message.to);
    if (peer === undefined || peer.welcomedBy === 0) return;
    this.network.says(message);
    const writer = new ProtobufWriter();
    writeMessage(writer, message);
    this.network.post({ ...this.envelope(peer), kind: 'message', bytes: writer.finish() });
  }

  propose(to: MemberId, command: Uint8Array, timeoutMs: number): Promise<ProposalFate> {
    return this.peersNow.get(to)?.desk.propose(command, timeoutMs) ?? Promise.resolve('refused');
  }

  request(to: MemberId, kind: string, body: Uint8Array, timeoutMs: number): Promise<Uint8Array> {
    return this.peersNow.get(to)?.desk.request(kind, body, timeoutMs) ?? Promise.reject(unanswered(false));
  }

  setPeers(peers: readonly LogPeer[], _former?: readonly LogFormerPeer[]): void {
    const ids = peers.map(({ id }) => memberId(id)).filter((id) => id !== this.self);
    const before = this.peersNow;
    this.peersNow = new Map(ids.map((id) => [id, before.get(id) ?? new Peer(id, () => this.listener)]));
  }

  async greeted(): Promise<void> {
    await Promise.all([...this.peersNow.values()].map(({ greeted }) => greeted));
  }

  setIdentity(): void {
    // Who somebody is goes without saying here.
  }

  pingNow(): void {
    // Notes are for the daemon, which is not simulated.
  }

  setLeader(): void {
    // Simulated links never rest.
  }

  checkPeers(): void {
    // Every link is pinged all the time.
  }

  peers(): readonly TransportPeer[] {
    const now = performance.now();
    return [...this.peersNow.values()].map(({ id, heardAt, requests }) => {
      const lastHeardMs = heardAt === undefined ? undefined : now - heardAt;
      return {
        id,
        connected: (lastHeardMs ?? PING_MS * 4) < PING_MS * 4,
        lastHeardMs,
        isFull: false,
        isStalled: false,
        note: '',
        rttMs: undefined,
        queuedBytes: requests.queuedBytes,
      };
    });
  }

  dropped(): Record<string, never> {
    return {};
  }

  address(): string | undefined {
    return this.listener === undefined ? undefined : `${this.self}:1`;
  }

  async close(): Promise<void> {
    clearInterval(this.timer);
    this.listener = undefined;
    for (const { desk } of this.peersNow.values()) desk.broken();
  }

  receive(packet: Packet): void {
    const peer = this.peersNow.get(packet.from);
    if (peer === undefined || this.listener === undefined) return;
    if (packet.kind === 'nobody') {
      peer.answered();
      return this.listener.gone(peer.id);
    }
    if (packet.start < peer.newest) return;
    peer.newest = packet.start;
    peer.heardAt = performance.now();
    // Whoever it is now was not called yet.
    if (peer.welcomedBy !== packet.start && packet.kind !== 'welcome') peer.welcomedBy = 0;
    if ('caller' in packet) return this.answered(peer, packet);
    if (packet.kind === 'call') return this.called(peer, packet);
    if (peer.listensTo !== packet.start) return;
    if ('kept' in packet) return this.witness.heard(peer.id, packet);
    if (packet.kind === 'requests') return this.requested(peer, packet);
    const envelope = { cluster: this.cluster, from: peer.id, to: this.self };
    this.listener.message(readMessage(new ProtobufReader(packet.bytes), envelope));
  }

  private called(peer: Peer, report: Extract<Packet, { kind: 'call' | 'ping' }>): void {
    const hasForgotten = this.witness.hasForgotten(peer.id, report);
    this.network.post({ ...this.envelope(peer), kind: hasForgotten ? 'forgot' : 'welcome', caller: report.start });
    if (hasForgotten) return;
    peer.listensTo = report.start;
  }

  private answered(peer: Peer, { kind, start, caller }: Extract<Packet, { caller: number }>): void {
    // It was the process before this one.
    if (caller !== this.report.start) return;
    peer.answered();
    if (kind === 'forgot') return this.listener?.refused(peer.id, 'forgot');
    if (peer.welcomedBy === start) return;
    // What was asked of the process before may have been done.
    peer.desk.broken();
    peer.welcomedBy = start;
    peer.requests.attach({
      write: (bytes, taken) => {
        this.network.post({ ...this.envelope(peer), kind: 'requests', number: ++this.sent, bytes });
        setImmediate(taken);
        return true;
      },
    });
    this.listener?.reached(peer.id);
  }

  private requested(peer: Peer, { start, number, bytes }: Extract<Packet, { kind: 'requests' }>): void {
    const key = `${start} ${number}`;
    if (peer.seen.has(key)) return;
    peer.seen.add(key);
    readRequestBatch(bytes, {
      request: (id, content) => void peer.desk.requested(id, content),
      answer: (id, content) => peer.desk.answered(id, content),
      malformed: () => {
        throw new Error('a member said something that another cannot read');
      },
    });
  }

  private greet(): void {
    for (const peer of this.peersNow.values()) {
      if (peer.welcomedBy === 0) this.network.post({ ...this.envelope(peer), kind: 'call', kept: this.report.kept });
      else this.network.post({ ...this.envelope(peer), kind: 'ping', kept: this.listener?.kept() ?? 0 });
    }
  }

  private envelope(peer: Peer): { from: MemberId; to: MemberId; start: number } {
    return { from: this.self, to: peer.id, start: this.report.start };
  }
}
