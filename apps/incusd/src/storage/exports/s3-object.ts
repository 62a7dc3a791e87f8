import { createHash } from 'node:crypto';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import type { BackupTarget } from '@incus/api/values/backup-target.js';
import { quote } from '@incus/api/values/go-text.js';
import { readText, type WebClient } from '@incus/client/web/web-client.js';
import { signedRequest } from '@incus/drivers/storage/transport/s3-signing.js';
import { clock } from '../../core/clock.js';

export interface S3Request {
  readonly method: 'DELETE' | 'POST' | 'PUT';
  readonly query: Readonly<Record<string, string>>;
  readonly body: Buffer;
  /** SHA-256 of the body, in hex, if the caller has it. */
  readonly hash?: string;
  readonly signal: AbortSignal;
}

export interface S3Reply {
  readonly status: number;
  readonly etag: string;
  readonly xml: string;
}

const REPLY_BYTES_MAX = 64 * 1024;
const MESSAGE_MAX = 300;
/** The pauses before a request is repeated after a lost connection or an error of the server. */
const RETRY_MS = [200, 1000, 4000];

/** @throws Fault `invalid` */
export function checkTarget({
  protocol,
  url,
  bucket_name: bucket,
  path,
  access_key: accessKey,
  secret_key: secretKey,
}: BackupTarget): void {
  if (protocol.toLowerCase() !== 's3') throw invalid(`Unsupported backup target protocol ${quote(protocol)}`);
  const parsed = URL.canParse(url) ? new URL(url) : undefined;
  if (parsed === undefined || !/^https?:$/.test(parsed.protocol) || parsed.username + parsed.password !== '')
    throw invalid('The backup target needs a URL such as https://s3.example.com, without a user or password');
  if (!/^\w[\w.-]*$/.test(bucket)) throw invalid(`Invalid bucket name ${quote(bucket)}`);
  // A URL would resolve the dots, and so name a different object.
  if (path === '' || /(^|\/)\.\.?(\/|$)|\p{Surrogate}/u.test(path)) throw invalid(`Invalid path of the backup target: ${quote(path)}`);
  if (!/^[!-~]+$/.test(accessKey) || secretKey === '') throw invalid('The backup target needs a valid access_key and a secret_key');
}

/** Requests about one object of an S3 server, in path style and with signature version 4. Redirects are not followed. */
export class S3Object {
  private readonly origin: URL;
  private region: string;

  constructor(
    private readonly web: WebClient,
    private readonly target: BackupTarget,
  ) {
    this.origin = new URL(new URL(target.url).origin);
    this.region = regionOf(this.origin.hostname);
  }

  /** @throws Fault `unavailable`, with the server's reason and without the keys */
  async ask(request: S3Request): Promise<S3Reply> {
    for (let attempt = 0; ; attempt++) {
      const reply = await this.exchange(request).catch((error: unknown) => {
        request.signal.throwIfAborted();
        return messageOf(error);
      });
      // The end of a multipart upload can fail with the status 200.
      if (typeof reply !== 'string' && reply.status < 300 && !reply.xml.includes('<Error>')) return reply;
      const isTransient = typeof reply === 'string' || reply.status === 200 || reply.status === 429 || reply.status >= 500;
      const pauseMs = RETRY_MS[attempt];
      if (pauseMs === undefined || !(isTransient || this.learnRegion(reply))) throw this.failure(reply);
      await clock.sleep(pauseMs, request.signal);
    }
  }

  /** A server names its region when the signature has a different one. */
  private learnRegion({ xml }: S3Reply): boolean {
    const region = elementOf(xml, 'Region');
    if (!/^[\w-]{1,64}$/.test(region) || region === this.region) return false;
    this.region = region;
    return true;
  }

  /** Only the fields of an S3 error are passed on: the address may be that of a different service. */
  private failure(reply: S3Reply | string): Fault {
    const parts =
      typeof reply === 'string' ? [reply] : [`HTTP ${reply.status}`, elementOf(reply.xml, 'Code'), elementOf(reply.xml, 'Message')];
    const { access_key: accessKey, secret_key: secretKey } = this.target;
    const reason = parts.filter(Boolean).join(': ').replaceAll(secretKey, '***').replaceAll(accessKey, '***');
    return new Fault('unavailable', `Upload to ${this.origin.host} failed: ${reason.slice(0, MESSAGE_MAX)}`);
  }

  private async exchange({ method, query, body, hash = sha256(body), signal }: S3Request): Promise<S3Reply> {
    const { bucket_name: bucket, path: key, access_key: accessKey, secret_key: secretKey } = this.target;
    const request = { method, host: this.origin.host, path: `/${bucket}/${key}`, query, hash };
    const { target, headers } = signedRequest(request, { accessKey, secretKey, region: this.region });
    const reply = await this.web.exchange(`${this.origin.origin}${target}`, { method, headers, body, signal });
    return { status: reply.statusCode ?? 0, etag: reply.headers.etag ?? '', xml: await readText(reply, REPLY_BYTES_MAX) };
  }
}

const ENTITIES: Readonly<Record<string, string>> = { amp: '&', apos: "'", gt: '>', lt: '<', quot: '"' };

/** The text of the first such element; empty without one. */
export const elementOf = (xml: string, name: string): string =>
  (new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml)?.[1] ?? '').replace(
    /&(amp|apos|gt|lt|quot);/g,
    (all, entity: string) => ENTITIES[entity] ?? all,
  );

/** Amazon has the region in the host name. Most other servers accept this default. */
const regionOf = (host: string): string =>
  /(?:^|\.)s3[.-](?:(?:dualstack|fips)\.)*([a-z]+(?:-[a-z]+)+-\d+)\.amazonaws\.com$/.exec(host)?.[1] ?? 'us-east-1';

const sha256 = (data: Buffer | string): string => createHash('sha256').update(data).digest('hex');
