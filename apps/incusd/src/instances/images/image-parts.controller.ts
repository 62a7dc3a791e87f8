import { Controller, Inject } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { hijacked, sync } from '../../core/http/reply.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { pipeline } from 'node:stream/promises';
import { stat } from '@incus/drivers/host/lanes/files.js';
import { createReadStream } from '@incus/drivers/host/lanes/streams.js';
import { ImageFetcher } from './image-fetcher.js';
import { ImageFileStore } from './image-files.js';

/** Image files for the other members, as they are. */
@Controller()
export class ImagePartsController {
  constructor(
    @Inject(ImageFileStore) private readonly files: ImageFileStore,
    @Inject(ImageFetcher) private readonly fetcher: ImageFetcher,
  ) {}

  @Serves('fetchImage')
  async fetch({ fingerprint }: RequestOf<'fetchImage'>): Promise<AnswerTo<'fetchImage'>> {
    requireFingerprint(fingerprint);
    await this.fetcher.keep(fingerprint);
    return sync();
  }

  @Serves('reconcileImage')
  async reconcile({ fingerprint }: RequestOf<'reconcileImage'>): Promise<AnswerTo<'reconcileImage'>> {
    requireFingerprint(fingerprint);
    await this.fetcher.reconcile(fingerprint);
    return sync();
  }

  @Serves('imagePart')
  async part({ fingerprint, part }: RequestOf<'imagePart'>): Promise<AnswerTo<'imagePart'>> {
    requireFingerprint(fingerprint);
    if (part !== 'metadata' && part !== 'rootfs') throw invalid('Unknown image part');
    const { metadataPath, rootfsPath } = await this.files.locate(fingerprint);
    const path = part === 'metadata' ? metadataPath : rootfsPath;
    if (path === undefined)
      return hijacked(async (response) => {
        response.writeHead(204).end();
      });
    const { size } = await stat(path);
    return hijacked(async (response) => {
      response.writeHead(200, { 'content-type': 'application/octet-stream', 'content-length': size });
      const file = createReadStream(path);
      // If the member has hung up already, `pipeline` fails and leaves its source open.
      await pipeline(file, response).finally(() => file.destroy());
    });
  }
}

function requireFingerprint(text: string): void {
  if (!/^[0-9a-f]{64}$/.test(text)) throw invalid('No such image');
}
