import type { IncomingMessage } from 'node:http';
import { Readable } from 'node:stream';
import { decode } from '@incus/api/values/decode.js';
import type { ImageAliasesEntry } from '@incus/api/images/image-alias.js';
import { type RemoteImageInfo, RemoteImageSchema } from '@incus/api/images/image.schema.js';
import { requireFewValues } from '@incus/base/bounded-json.js';
import { ApiError } from '@incus/client/api-error.js';
import { IncusClient, path } from '@incus/client/incus-client.js';
import { bodyOf } from '@incus/client/web/download.js';
import { readText, type WebClient } from '@incus/client/web/web-client.js';
import { WebTransport } from '@incus/client/web/web-transport.js';
import { type ReceivedImage, receiveImage } from '@incus/drivers/image/packing/image-upload.js';
import { checkedInfo, remoteFault, type ReceiveOptions, type RemotePlace, type RemoteServer } from './remote-server.js';

/** The properties of an image can have 4 MiB. */
const REPLY_BYTES_MAX = 5 * 1024 * 1024;

/** A client for a server that a user has named. @param project Empty: its default. */
export function strangerClient(web: WebClient, url: string, project: string): IncusClient {
  const readEnvelope = async (reply: IncomingMessage): Promise<Buffer> => {
    const text = await readText(reply, REPLY_BYTES_MAX);
    requireFewValues(text);
    return Buffer.from(text);
  };
  return new IncusClient(new WebTransport(web, url), { project: project === '' ? undefined : project, readEnvelope });
}

/** Another Incus server: its public images, and private ones with a secret. */
export class IncusServer implements RemoteServer {
  private readonly client: IncusClient;

  constructor(
    web: WebClient,
    private readonly place: RemotePlace,
  ) {
    this.client = strangerClient(web, place.server, place.project);
  }

  async find(name: string, type: string, signal: AbortSignal): Promise<RemoteImageInfo> {
    try {
      const alias = this.place.secret === '' ? await this.alias(name, signal) : undefined;
      const isMeant = alias !== undefined && (type === '' || (alias.type || 'container') === type);
      const fingerprint = isMeant ? alias.target : name;
      const { value } = await this.client.get<unknown>(path`/1.0/images/${fingerprint}`, { query: this.secret(), signal });
      return checkedInfo(decode(RemoteImageSchema, value));
    } catch (error) {
      throw remoteFault('Failed getting remote image info', error);
    }
  }

  /** Of a private image nobody can be asked without using the secret up. */
  async architectures(name: string, type: string, signal: AbortSignal): Promise<readonly string[] | undefined> {
    return this.place.secret === '' ? [(await this.find(name, type, signal)).architecture] : undefined;
  }

  async receive(fingerprint: string, { stagingFolder, onProgress, signal, room }: ReceiveOptions): Promise<ReceivedImage> {
    const url = path`/1.0/images/${fingerprint}/export`;
    try {
      const reply = await this.client.stream('GET', url, { query: this.secret(), signal });
      const contentType = reply.headers['content-type'] ?? '';
      let total: number | undefined;
      let bytes = 0;
      const body = bodyOf(reply, `${this.place.server}${url}`, (headers) => this.again(url, headers, signal), {
        signal,
        onTotal: (bytes) => (total = bytes),
      });
      const counted = async function* (): AsyncGenerator<Buffer> {
        for await (const chunk of body) {
          bytes += chunk.length;
          onProgress('', bytes, total);
          yield chunk;
        }
      };
      const readable = Readable.from(counted(), { objectMode: false });
      try {
        return await receiveImage(readable, { contentType, stagingFolder, signal, room });
      } finally {
        readable.destroy();
      }
    } catch (error) {
      throw remoteFault('Failed remote image download', error);
    }
  }

  private again(url: string, headers: Readonly<Record<string, string>>, signal: AbortSignal): Promise<IncomingMessage> {
    return this.client.transport.request({ method: 'GET', path: this.client.withContext(url, this.secret()), headers, signal });
  }

  private async alias(name: string, signal: AbortSignal): Promise<ImageAliasesEntry | undefined> {
    try {
      return (await this.client.get<ImageAliasesEntry>(path`/1.0/images/aliases/${name}`, { signal })).value;
    } catch (error) {
      // It may be a fingerprint: looking that up tells what is wrong.
      if (error instanceof ApiError) return undefined;
      throw error;
    }
  }

  private secret(): { readonly secret?: string } {
    return this.place.secret === '' ? {} : { secret: this.place.secret };
  }
}
