/** Bundled by itself as `incusd-etcd.cjs`, so that only members on etcd load gRPC in their main thread. It must not create Faults. */
import { isIP } from 'node:net';
import { checkServerIdentity } from 'node:tls';
import * as grpc from '@grpc/grpc-js';
import protobuf, { type Method } from 'protobufjs';
import { joinHostPort, parseHostPort } from '@incus/base/host-port.js';
import type { Compare, ConnectEtcd, Etcd, EtcdTls, KeyRange, KeyValue, Operation, RangeRequest, WatchEvent } from './etcd-api.js';
import { ETCD_PROTO } from './etcd-proto.js';
import { quotaInMetrics } from './etcd-quota.js';

const { root } = protobuf.parse(ETCD_PROTO);
root.resolveAll();

const CHANNEL: grpc.ChannelOptions = {
  'grpc.enable_http_proxy': 0,
  'grpc.enable_retries': 0,
  'grpc.enable_channelz': 0,
  'grpc.service_config_disable_resolution': 1,
  // A new client must not inherit the stalled connection of the previous one.
  'grpc.use_local_subchannel_pool': 1,
  'grpc.max_receive_message_length': -1,
};

interface Header {
  readonly header: { readonly revision: number };
}

interface WatchResponse {
  readonly canceled: boolean;
  readonly compactRevision: number;
  readonly cancelReason: string;
  readonly events: readonly WatchEvent[];
}

/** @param name `Service/Method` */
function codecOf<Reply>(name: string): [path: string, encode: (request: object) => Buffer, decode: (bytes: Buffer) => Reply] {
  const [service = '', method = ''] = name.split('/');
  const { resolvedRequestType: request, resolvedResponseType: reply } = root.lookupService(service).methods[method] as Method;
  if (request === null || reply === null) throw new Error(`${name} has no types`);
  return [
    `/etcdserverpb.${name}`,
    (fields) => request.encode(request.fromObject(fields)).finish() as Buffer,
    (bytes) => reply.toObject(reply.decode(bytes), { longs: Number, defaults: true }) as Reply,
  ];
}

/** An etcd server that has lost its own leader then fails calls and ends watches, instead of leaving them unanswered. */
function needsLeader(): grpc.Metadata {
  const metadata = new grpc.Metadata();
  metadata.set('hasleader', 'true');
  return metadata;
}

const plainError = ({ code, details }: grpc.ServiceError): Error =>
  new Error(
    code === grpc.status.DEADLINE_EXCEEDED
      ? 'no answer in time'
      : details.replace(/^No connection established\. Last error: (Error: )?|\.? *Resolution note:.*$/gs, '').trim(),
  );

class GrpcEtcd implements Etcd {
  private readonly calls = new Set<{ cancel(): void }>();

  /** It changes only with a restart of etcd, which ends this connection. */
  private quotaBytes: number | undefined;

  constructor(
    private readonly client: grpc.Client,
    private readonly endpoint: string,
    private readonly tls: EtcdTls,
  ) {}

  async range(request: RangeRequest, timeoutMs: number): ReturnType<Etcd['range']> {
    const { header, kvs } = await this.call<Header & { readonly kvs: readonly KeyValue[] }>('KV/Range', request, timeoutMs);
    return { revision: header.revision, kvs };
  }

  async txn(compare: readonly Compare[], success: readonly Operation[], timeoutMs: number): Promise<number | undefined> {
    const request = { compare: compare.map((one) => ({ ...one, target: 'MOD' })), success };
    const { header, succeeded } = await this.call<Header & { readonly succeeded: boolean }>('KV/Txn', request, timeoutMs);
    return succeeded ? header.revision : undefined;
  }

  async deleteRange(range: KeyRange, timeoutMs: number): Promise<void> {
    await this.call('KV/DeleteRange', range, timeoutMs);
  }

  watch(range: KeyRange, startRevision: number, onEvents: (events: readonly WatchEvent[]) => void, onEnd: (error: Error) => void): void {
    const stream = this.client.makeBidiStreamRequest(...codecOf<WatchResponse>('Watch/Watch'), needsLeader());
    this.calls.add(stream);
    const end = (error: Error): void => {
      if (!this.calls.delete(stream)) return;
      stream.cancel();
      onEnd(error);
    };
    stream.on('data', ({ canceled, compactRevision, cancelReason, events }: WatchResponse) => {
      if (canceled || compactRevision > 0) end(new Error(cancelReason || 'the history of the watch was compacted'));
      else if (events.length > 0 && this.calls.has(stream)) onEvents(events);
    });
    stream.on('error', (error: grpc.ServiceError) => end(plainError(error)));
    stream.on('end', () => end(new Error('the server ended the watch')));
    stream.write({ createRequest: { ...range, startRevision } });
  }

  async grant(id: number, ttl: number, timeoutMs: number): Promise<number> {
    return (await this.call<{ readonly ttl: number }>('Lease/LeaseGrant', { id, ttl }, timeoutMs)).ttl;
  }

  /** A stream with one message in each direction is a unary call on the wire. */
  async keepAlive(id: number, timeoutMs: number): Promise<number> {
    return (await this.call<{ readonly ttl: number }>('Lease/LeaseKeepAlive', { id }, timeoutMs)).ttl;
  }

  async revoke(id: number, timeoutMs: number): Promise<void> {
    await this.call('Lease/LeaseRevoke', { id }, timeoutMs);
  }

  async compact(revision: number, timeoutMs: number): Promise<void> {
    await this.call('KV/Compact', { revision }, timeoutMs);
  }

  status(timeoutMs: number): ReturnType<Etcd['status']> {
    return this.call('Maintenance/Status', {}, timeoutMs);
  }

  async quota(timeoutMs: number): Promise<number | undefined> {
    return (this.quotaBytes ??= await quotaInMetrics(this.endpoint, this.tls, timeoutMs));
  }

  close(): void {
    for (const call of this.calls) call.cancel();
    this.client.close();
  }

  private call<Reply>(name: string, request: object, timeoutMs: number): Promise<Reply> {
    return new Promise((resolve, reject) => {
      const options = { deadline: Date.now() + timeoutMs };
      const call = this.client.makeUnaryRequest(...codecOf<Reply>(name), request, needsLeader(), options, (error, reply) => {
        this.calls.delete(call);
        if (error === null) resolve(reply as Reply);
        else reject(plainError(error));
      });
      this.calls.add(call);
    });
  }
}

function credentialsFor(host: string, { ca, certificate, key }: EtcdTls): grpc.ChannelCredentials {
  const given = (pem: string): Buffer | null => (pem === '' ? null : Buffer.from(pem));
  return grpc.credentials.createSsl(given(ca), given(key), given(certificate), {
    checkServerIdentity: (_, shown) => checkServerIdentity(host, shown),
  });
}

export const connectEtcd: ConnectEtcd = (endpoint, tls) => {
  const [scheme, address = ''] = endpoint.split('://');
  const { host, port } = parseHostPort(address);
  const target = `${{ 4: 'ipv4', 6: 'ipv6' }[isIP(host)] ?? 'dns'}:${joinHostPort(host, port)}`;
  if (scheme === 'http') return new GrpcEtcd(new grpc.Client(target, grpc.credentials.createInsecure(), CHANNEL), endpoint, tls);
  // TLS forbids an IP address as server name. The certificate is still checked against the address.
  const name = isIP(host) === 0 ? {} : { 'grpc.ssl_target_name_override': 'etcd' };
  return new GrpcEtcd(new grpc.Client(target, credentialsFor(host, tls), { ...CHANNEL, ...name }), endpoint, tls);
};
