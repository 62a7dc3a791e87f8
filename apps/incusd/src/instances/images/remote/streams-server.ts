import { type RemoteImageInfo } from '@incus/api/images/image.schema.js';
import type { StreamFile } from '@incus/api/images/stream-products.js';
import { Fault } from '@incus/base/fault.js';
import type { SimplestreamsClient } from '@incus/client/simplestreams/simplestreams-client.js';
import { download } from '@incus/client/web/download.js';
import type { ListedImage, OfferedImage } from '@incus/drivers/documents/image-lists.js';
import { readDocument } from '@incus/drivers/documents/read-document.js';
import { type ImagePart, type ReceivedImage, receiveImageParts } from '@incus/drivers/image/packing/image-upload.js';
import { checkedInfo, type ReceiveOptions, remoteFault, type RemoteServer } from './remote-server.js';

/** A simplestreams server. Its lists are parsed in the thread for documents. */
export class StreamsServer implements RemoteServer {
  private found: ListedImage | undefined;

  /** @param exclusive Lets each project have one question in that thread, which all projects share. */
  constructor(
    private readonly client: SimplestreamsClient,
    private readonly exclusive: <T>(work: () => Promise<T>) => Promise<T>,
  ) {}

  get url(): string {
    return this.client.url;
  }

  async find(name: string, type: string, signal: AbortSignal, architecture?: string): Promise<RemoteImageInfo> {
    return (await this.lookUp(name, type, signal, architecture)).image;
  }

  async architectures(name: string, type: string, signal: AbortSignal): Promise<readonly string[]> {
    return (await this.lookUp(name, type, signal)).architectures;
  }

  /** The images that have an alias. @throws Error */
  async offered(signal: AbortSignal): Promise<OfferedImage[]> {
    const lists = await this.client.lists(signal);
    return this.exclusive(() => readDocument('listedAliases', { lists }));
  }

  /** The image that {@link find} has returned. */
  async receive(_fingerprint: string, { stagingFolder, onProgress, signal, room }: ReceiveOptions): Promise<ReceivedImage> {
    if (this.found === undefined) throw new Fault('internal', 'The image was not looked up');
    const { metadata, rootfs, image } = this.found;
    const part = (name: string, file: StreamFile): ImagePart => ({
      chunks: this.chunks(file, (bytes) => onProgress(name, bytes, file.bytes), signal),
      sha256: file.sha256,
      bytes: file.bytes,
    });
    try {
      return await receiveImageParts(
        {
          metadata: part('metadata', metadata),
          rootfs: rootfs === undefined ? undefined : part('rootfs', rootfs),
          rootfsPart: image.type === 'virtual-machine' ? 'rootfs.img' : 'rootfs',
        },
        { stagingFolder, signal, room },
      );
    } catch (error) {
      throw remoteFault('Failed remote image download', error);
    }
  }

  private async *chunks(file: StreamFile, onBytes: (bytes: number) => void, signal: AbortSignal): AsyncGenerator<Buffer> {
    let bytes = 0;
    for await (const chunk of download(this.client.web, this.client.fileUrl(file.path), { signal })) {
      bytes += chunk.length;
      onBytes(bytes);
      yield chunk;
    }
  }

  private async lookUp(name: string, type: string, signal: AbortSignal, architecture?: string): Promise<ListedImage> {
    try {
      const lists = await this.client.lists(signal);
      const found = await this.exclusive(() => readDocument('listedImage', { lists, name, type, architecture }));
      checkedInfo(found.image);
      return (this.found = found);
    } catch (error) {
      throw remoteFault('Failed getting remote image info: Failed getting image', error);
    }
  }
}
