import { Inject, Injectable } from '@nestjs/common';
import { type MultipartExport, prepareExport, type SingleExport } from '@incus/drivers/image/packing/image-export.js';
import type { ImageRecord } from '@incus/db/repositories/images/images.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { StoreOf } from '../../core/store.port.js';
import { ImageFetcher } from './image-fetcher.js';
import { announce } from './image-events.js';

/** `GET /1.0/images/{fingerprint}/export`. */
@Injectable()
export class ImageExportService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ImageFetcher) private readonly fetcher: ImageFetcher,
  ) {}

  /** @throws Fault `unavailable` when no member has the files. */
  async prepare(caller: Caller, image: ImageRecord): Promise<SingleExport | MultipartExport> {
    const files = await this.fetcher.ensure(image.fingerprint);
    const prepared = await prepareExport({ ...files, type: image.type });
    await this.store.transaction(async (tx) => announce(tx, caller, 'image-retrieved', image.fingerprint));
    return prepared;
  }
}

/** Tells clients how to read what they get. */
export const typeHeader = ({ properties }: Pick<ImageRecord, 'properties'>): Readonly<Record<string, string>> => ({
  'x-incus-type': properties['type'] === 'oci' ? 'oci' : 'incus',
});
