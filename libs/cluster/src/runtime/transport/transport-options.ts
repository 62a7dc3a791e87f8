import type { LogFormerPeer, LogIndex, LogPeer } from '../../ports/replicated-log.js';
import type { MemberId } from '../../raft/types.js';
import type { TransportIdentity } from './transport.js';

const MiB = 1024 * 1024;

export interface TransportOptions {
  readonly cluster: string;
  readonly self: MemberId;
  /** `host:port`, IPv6 in brackets, port 0 for any. Undefined: nobody can connect, so nothing can be sent either. */
  readonly listen: string | undefined;
  readonly identity: TransportIdentity;
  readonly peers: readonly LogPeer[];
  readonly former?: readonly LogFormerPeer[];
  /** Index of the last log entry that was found on the disk. */
  readonly kept: LogIndex;
  readonly limits?: Partial<TransportLimits>;
}

export interface TransportLimits {
  /** Largest encoded message or request, either way; beyond it, it is dropped as `too-large`. */
  readonly messageBytesMax: number;
  /** Encoded and not yet taken by the network, per peer and feed; beyond it messages are dropped and requests refused. */
  readonly queueBytesMax: number;
  /** Messages are joined up to this many bytes: fewer, larger writes. A single larger one goes alone. */
  readonly batchBytesMax: number;
  /** Bytes one connection may have on its way before the receiver has read any. */
  readonly windowBytes: number;
  /** Requests of one peer being worked on; beyond it they are refused. */
  readonly requestsMax: number;
  /** Pause between two pings to one peer. */
  readonly pingMs: number;
  /** A member at rest tests one resting link in this time, on average. */
  readonly restMs: number;
  /** A peer silent for so long counts as not connected. */
  readonly silentMs: number;
  /** A connection silent for so long is cut and made anew. */
  readonly deadMs: number;
  /** Refused for so long because another process has its identity, a member gives up. Longer than `deadMs`: that one may be gone. */
  readonly twinMs: number;
  /** For each stage of a new connection: TCP, TLS and the subscriptions. */
  readonly handshakeMs: number;
  /** First pause before connecting again; doubled each time up to the maximum, less up to half of it at random. */
  readonly backoffMs: number;
  readonly backoffMsMax: number;
  /** A connection for snapshots that carried nothing for so long is closed. */
  readonly snapshotIdleMs: number;
}

export const DEFAULT_TRANSPORT_LIMITS: TransportLimits = {
  // The largest command is 8 MiB, and the term and index around it are small.
  messageBytesMax: 16 * MiB,
  // Twice what a leader sends before it waits for acknowledgements.
  queueBytesMax: 32 * MiB,
  batchBytesMax: 1 * MiB,
  windowBytes: 4 * MiB,
  requestsMax: 4096,
  pingMs: 500,
  restMs: 4000,
  silentMs: 1500,
  deadMs: 2500,
  twinMs: 10_000,
  handshakeMs: 2000,
  backoffMs: 20,
  backoffMsMax: 500,
  snapshotIdleMs: 10_000,
};
