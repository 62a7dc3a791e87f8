import { Readable } from 'node:stream';
import { notFound } from '@incus/base/fault.js';
import { download } from '@incus/client/web/download.js';
import type { WebClient } from '@incus/client/web/web-client.js';
import { type ReceivedImage, receiveImage } from '@incus/drivers/image/packing/image-upload.js';
import { type ReceiveOptions, remoteFault, type RemotePlace, type RemoteServer } from './remote-server.js';

/** A URL with an image of one file behind it. What it is, its metadata says. */
export class DirectServer implements RemoteServer {
  constructor(
    private readonly web: WebClient,
    private readonly place: RemotePlace,
  ) {}

  find(): Promise<never> {
    return Promise.reject(notFound('Images cannot be searched at a plain URL. Use the URL without an alias'));
  }

  architectures(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  async receive(_fingerprint: string, { stagingFolder, onProgress, signal, room }: ReceiveOptions): Promise<ReceivedImage> {
    let total: number | undefined;
    const chunks = download(this.web, this.place.server, { signal, onTotal: (bytes) => (total = bytes) });
    const counted = async function* (): AsyncGenerator<Buffer> {
      let bytes = 0;
      for await (const chunk of chunks) {
        bytes += chunk.length;
        onProgress('', bytes, total);
        yield chunk;
      }
    };
    const readable = Readable.from(counted(), { objectMode: false });
    try {
      return await receiveImage(readable, { contentType: undefined, stagingFolder, signal, room });
    } catch (error) {
      throw remoteFault(`Unable to fetch "${this.place.server}"`, error);
    } finally {
      readable.destroy();
    }
  }
}
