import type { Socket } from 'node:net';
import { connect, type SecureContext, type TLSSocket } from 'node:tls';
import * as grpc from '@grpc/grpc-js';
import { ALPN, peerFingerprint, TLS_VERSION } from './certificates.js';
import { encodeHeard, encodeSubscription, type Subscription } from './feed-codec.js';
import { type Farewell, FAREWELL_CODE, feedMethod, type FeedName, readFarewell, SUBSCRIPTION_KEY } from './feeds.js';
import type { DropReason, RefusalOfSelf } from './transport.js';

export interface IncomingOptions {
  readonly address: string;
  /** Of the member that is expected there. */
  readonly fingerprint: string;
  readonly context: SecureContext;
  readonly subscription: Subscription;
  readonly feeds: readonly FeedName[];
  readonly handshakeMs: number;
  readonly windowBytes: number;
  readonly batchBytesMax: number;
  /** Undefined: the user watches over the connection. */
  readonly keepAliveMs: number | undefined;
}

export interface IncomingOwner {
  /** The other side listened to all subscriptions. */
  opened(): void;
  batch(feed: FeedName, bytes: Buffer): void;
  /** The other side says that this member takes no further part. It ends after that. */
  dismissed(farewell: Farewell): void;
  /** Once, and nothing comes after it. */
  ended(reason: DropReason | undefined): void;
}

/** Answers to pings that the other side did not take yet. It that asks without reading gets no more. */
const ANSWERS_MAX = 32;

/** One attempt to listen to another member: a TLS connection of its own, and a call per feed. */
export class IncomingConnection {
  private readonly client: grpc.Client;
  private readonly sockets: Socket[] = [];
  private readonly calls = new Map<FeedName, grpc.ClientDuplexStream<Buffer, Buffer>>();
  private unanswered: number;
  private deadline: NodeJS.Timeout | undefined;
  private isOver = false;
  private reason: DropReason | undefined;

  /** @throws Error when the address cannot be one. */
  constructor(
    private readonly options: IncomingOptions,
    private readonly owner: IncomingOwner,
  ) {
    this.client = new grpc.Client(
      `dns:${options.address}`,
      new PinnedCredentials((socket) => this.secure(socket)),
      channelOptions(options),
    );
    this.unanswered = options.feeds.length;
    const metadata = new grpc.Metadata();
    metadata.set(SUBSCRIPTION_KEY, encodeSubscription(options.subscription));
    this.deadline = setTimeout(() => this.end(), options.handshakeMs);
    for (const feed of options.feeds) this.listen(feed, metadata);
  }

  /** @param ping The one that is answered; 0: just a sign of life. */
  answer(feed: FeedName, ping: number): void {
    const call = this.calls.get(feed);
    if (call !== undefined && !this.isOver && call.writableLength < ANSWERS_MAX) call.write(encodeHeard(ping));
  }

  /** Cuts it without a word to the owner. */
  destroy(): void {
    if (this.isOver) return;
    this.isOver = true;
    clearTimeout(this.deadline);
    for (const call of this.calls.values()) call.cancel();
    this.client.close();
    // Not left to gRPC: it waits for an other side that may not be there any more.
    for (const socket of this.sockets) socket.destroy();
  }

  private listen(feed: FeedName, metadata: grpc.Metadata): void {
    const { path, requestSerialize, responseDeserialize } = feedMethod(feed);
    const call = this.client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, metadata);
    this.calls.set(feed, call);
    call.on('metadata', () => this.answered());
    call.on('data', (bytes: Buffer) => {
      if (!this.isOver) this.owner.batch(feed, bytes);
    });
    call.on('error', (error: Partial<grpc.ServiceError>) => {
      if (error.code === grpc.status.RESOURCE_EXHAUSTED) this.reason ??= 'too-large';
      if (error.code === grpc.status.UNAVAILABLE && error.details?.includes('ECONNREFUSED') === true) this.reason ??= 'not-listening';
      if (error.code === grpc.status.PERMISSION_DENIED && isRefusalOfSelf(error.details)) this.reason ??= error.details;
      const farewell = error.code === FAREWELL_CODE && !this.isOver ? readFarewell(error.details ?? '') : undefined;
      if (farewell !== undefined) this.owner.dismissed(farewell);
    });
    call.on('status', () => this.end());
  }

  /** TCP, TLS and the subscriptions each get the whole time. A busy member would otherwise begin again and again. */
  private progressed(): void {
    if (!this.isOver) this.deadline?.refresh();
  }

  private answered(): void {
    this.unanswered--;
    if (this.unanswered > 0 || this.isOver) return;
    clearTimeout(this.deadline);
    this.owner.opened();
  }

  private end(): void {
    if (this.isOver) return;
    this.destroy();
    this.owner.ended(this.reason);
  }

  private secure(socket: Socket): Promise<TLSSocket> {
    this.sockets.push(socket);
    return new Promise((resolve, reject) => {
      if (this.isOver) {
        socket.destroy();
        reject(new Error('Not wanted any more'));
        return;
      }
      this.progressed();
      const { context, fingerprint } = this.options;
      const tls = connect({ socket, secureContext: context, rejectUnauthorized: false, minVersion: TLS_VERSION, ALPNProtocols: ALPN });
      this.sockets.push(tls);
      tls.on('error', (error) => this.handshakeFailed('handshake', error, reject));
      tls.once('close', () => reject(new Error('Closed during the handshake')));
      tls.once('secureConnect', () => {
        this.progressed();
        if (peerFingerprint(tls) === fingerprint) resolve(tls);
        else this.handshakeFailed('wrong-certificate', new Error('The certificate is not that of the member'), reject);
      });
    });
  }

  private handshakeFailed(reason: DropReason, error: Error, reject: (error: Error) => void): void {
    // Of an open connection this is only how it ends.
    if (this.unanswered > 0) this.reason ??= reason;
    reject(error);
  }
}

const isRefusalOfSelf = (details: unknown): details is RefusalOfSelf => details === 'forgot' || details === 'twin';

const channelOptions = ({ windowBytes, batchBytesMax, keepAliveMs }: IncomingOptions): grpc.ClientOptions => ({
  'grpc.enable_channelz': 0,
  'grpc.enable_http_proxy': 0,
  'grpc.enable_retries': 0,
  'grpc.service_config_disable_resolution': 1,
  // Connections are shared by name otherwise, and then not ours to cut.
  'grpc.use_local_subchannel_pool': 1,
  'grpc.max_receive_message_length': batchBytesMax,
  'grpc-node.flow_control_window': windowBytes,
  ...(keepAliveMs === undefined ? {} : { 'grpc.keepalive_time_ms': keepAliveMs, 'grpc.keepalive_timeout_ms': keepAliveMs }),
});

/** Lets gRPC use a connection whose certificate was compared with the address book: there is no authority to ask. */
class PinnedCredentials extends grpc.ChannelCredentials {
  constructor(private readonly secure: (socket: Socket) => Promise<TLSSocket>) {
    super();
  }

  override _isSecure(): boolean {
    return true;
  }

  override _equals(other: grpc.ChannelCredentials): boolean {
    return this === other;
  }

  override _createSecureConnector(): ReturnType<grpc.ChannelCredentials['_createSecureConnector']> {
    return {
      connect: async (socket) => ({ socket: await this.secure(socket), secure: true }),
      waitForReady: () => Promise.resolve(),
      getCallCredentials: () => grpc.CallCredentials.createEmpty(),
      destroy: () => {},
    };
  }
}
