import { webcrypto } from 'node:crypto';
import * as http from 'node:http';
import * as https from 'node:https';
import { Fault, faultFrom, messageOf } from '@incus/base/fault.js';
import type { Config } from '../contract/specs.js';
import { type S3Signer, signedRequest } from '../transport/s3-signing.js';
import { readFile } from '../../host/lanes/files.js';
import { CERTIFICATE, ENDPOINT } from './cephobject-keys.js';

export interface GatewayRequest {
  readonly method: 'GET' | 'POST' | 'PUT';
  /** The bucket, and the key after a slash. Not percent-encoded. */
  readonly path: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Buffer;
}

const SILENCE_MS = 30_000;
/** Enough for a list of 1,000 keys of 1,024 bytes, percent-encoded. */
const TEXT_BYTES_MAX = 8 * 1024 ** 2;

const ENTITIES: Readonly<Record<string, string>> = { amp: '&', apos: "'", gt: '>', lt: '<', quot: '"' };

const unescaped = (text: string): string => text.replace(/&(\w+);/g, (all, name: string) => ENTITIES[name] ?? all);

/** The texts of all elements of this name. */
export const elementsOf = (xml: string, name: string): string[] =>
  Array.from(xml.matchAll(new RegExp(`<${name}>([^<]*)</${name}>`, 'g')), ([, text = '']) => unescaped(text));

/** S3 requests to a pool's gateway as one user. A request fails when the gateway is silent for too long. */
export class GatewayConnection {
  private constructor(
    private readonly endpoint: URL,
    private readonly agent: http.Agent,
    private readonly signer: S3Signer,
    private readonly signal: AbortSignal,
    private readonly silenceMs: number,
  ) {}

  static async open(pool: Config, key: Omit<S3Signer, 'region'>, signal: AbortSignal, silenceMs = SILENCE_MS): Promise<GatewayConnection> {
    const endpoint = new URL(pool[ENDPOINT] ?? '');
    const options = { keepAlive: true };
    const agent = endpoint.protocol === 'https:' ? new https.Agent({ ...options, ca: await authorityOf(pool) }) : new http.Agent(options);
    return new GatewayConnection(endpoint, agent, { ...key, region: 'us-east-1' }, signal, silenceMs);
  }

  close(): void {
    this.agent.destroy();
  }

  /** @throws Fault with S3's error code in the detail `code` */
  async ask(request: GatewayRequest): Promise<{ readonly xml: string; readonly etag: string }> {
    const response = await this.begin(request);
    const xml = await this.textOf(response);
    // The end of a multipart upload can fail with the status 200.
    if (xml.includes('<Error>')) throw this.refusal(request, response, xml);
    return { xml, etag: response.headers.etag ?? '' };
  }

  /** Read the body with {@link bodyOf}. @throws Fault as {@link ask} */
  async begin(request: GatewayRequest): Promise<http.IncomingMessage> {
    const response = await this.send(request);
    if (response.statusCode !== 200) throw this.refusal(request, response, await this.textOf(response));
    return response;
  }

  /** The time that the reader takes does not count as silence. */
  async *bodyOf(response: http.IncomingMessage): AsyncGenerator<Buffer> {
    const watch = (): NodeJS.Timeout => setTimeout(() => response.destroy(this.silence()), this.silenceMs);
    let timer = watch();
    try {
      for await (const chunk of response) {
        clearTimeout(timer);
        yield chunk as Buffer;
        timer = watch();
      }
    } catch (error) {
      throw this.unreachable(error);
    } finally {
      clearTimeout(timer);
    }
  }

  private async send(request: GatewayRequest): Promise<http.IncomingMessage> {
    const { method, path, query = {}, body = Buffer.alloc(0) } = request;
    const { endpoint, agent, signal } = this;
    const hash = Buffer.from(await webcrypto.subtle.digest('SHA-256', body as Buffer<ArrayBuffer>)).toString('hex');
    const whole = `${decodeURIComponent(endpoint.pathname).replace(/\/+$/, '')}/${path}`;
    const signed = signedRequest({ method, host: endpoint.host, path: whole, query, headers: request.headers, hash }, this.signer);
    const headers = { ...signed.headers, 'content-length': body.length };
    // The path is an option of its own, because a URL would resolve the dots in a key.
    const options = { method, path: signed.target, headers, agent, signal, timeout: this.silenceMs };
    return new Promise((resolve, reject) => {
      const sent = (endpoint.protocol === 'https:' ? https : http).request(endpoint, options);
      let isAnswered = false;
      sent.on('timeout', () => isAnswered || sent.destroy(this.silence()));
      sent.on('response', (response) => {
        isAnswered = true;
        resolve(response);
      });
      sent.on('error', (error: NodeJS.ErrnoException) => {
        // The gateway has closed an idle connection.
        if (!isAnswered && sent.reusedSocket && error.code === 'ECONNRESET') resolve(this.send(request));
        else reject(this.unreachable(error));
      });
      sent.end(body);
    });
  }

  private async textOf(response: http.IncomingMessage): Promise<string> {
    const chunks: Buffer[] = [];
    let bytes = 0;
    for await (const chunk of this.bodyOf(response)) {
      bytes += chunk.length;
      if (bytes > TEXT_BYTES_MAX) throw new Fault('internal', `The answer of the gateway ${this.endpoint.host} is too long`);
      chunks.push(chunk);
    }
    return Buffer.concat(chunks).toString();
  }

  private refusal({ method, path }: GatewayRequest, { statusCode }: http.IncomingMessage, xml: string): Fault {
    const code = elementsOf(xml, 'Code')[0]?.slice(0, 100) ?? `HTTP ${statusCode}`;
    const advice = code === 'InvalidAccessKeyId' ? `. Check that ${ENDPOINT} belongs to the Ceph cluster of the pool` : '';
    const what = `${method} ${JSON.stringify(path.slice(0, 200))}`;
    return new Fault('internal', `The gateway ${this.endpoint.host} refused ${what}: ${code}${advice}`, { code });
  }

  private silence(): Error {
    return new Error(`no answer for ${this.silenceMs / 1000} s`);
  }

  private unreachable(error: unknown): Fault {
    return new Fault('unavailable', `The request to the gateway ${this.endpoint.host} failed: ${messageOf(error)}`);
  }
}

async function authorityOf(pool: Config): Promise<Buffer | undefined> {
  const file = pool[CERTIFICATE];
  if (!file) return undefined;
  return readFile(file).catch((error: unknown) => {
    throw faultFrom(`Failed to read ${CERTIFICATE}`, error);
  });
}
