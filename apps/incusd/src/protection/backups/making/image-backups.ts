import { Inject, Injectable } from '@nestjs/common';
import { notFound, publicMessageOf } from '@incus/base/fault.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { findImage } from '@incus/db/repositories/images/images.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { createReadStream } from '@incus/drivers/host/lanes/streams.js';
import { prepareExport } from '@incus/drivers/image/packing/image-export.js';
import { saveStream } from '@incus/drivers/restic/save-stream.js';
import { StoreOf } from '../../../core/store.port.js';
import { ImageFetcher } from '../../../instances/images/image-fetcher.js';
import { imageLabels } from '../core/backup-labels.js';
import { IMAGE_FILE, imageTitle, type StackImage } from '../core/stored-images.js';
import type { WorkOrder } from '../core/work-order.js';

/** Adds images to the backup of a stack. That must be stored first, because a prune removes the images that have no backup. */
@Injectable()
export class ImageBackups {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ImageFetcher) private readonly fetcher: ImageFetcher,
  ) {}

  /** A failure or a cancel leaves the backup without the image. @returns A sentence for each image that it lacks. */
  async save(backup: RepositoryBackup, images: readonly StackImage[], order: WorkOrder): Promise<string[]> {
    const omissions: string[] = [];
    for (const image of images)
      await this.saveImage(backup, image, order).catch((error: unknown) => {
        omissions.push(`The backup lacks the ${imageTitle(image)}: ${publicMessageOf(error)}`);
      });
    return omissions;
  }

  private async saveImage({ project, set = '' }: RepositoryBackup, image: StackImage, order: WorkOrder): Promise<void> {
    const { restic, progress, signal } = order;
    const { fingerprint } = image;
    signal.throwIfAborted();
    const record = this.store.readNow((view) => findImage(view, project, fingerprint));
    if (record === undefined) throw notFound('The server no longer has it');
    const files = await this.fetcher.ensure(fingerprint);
    // With the same boundary each time, restic stores the export once. No file contains its own hash.
    const exported = await prepareExport({ ...files, type: record.type, boundary: fingerprint });
    const contentType = exported.kind === 'single' ? 'application/octet-stream' : exported.contentType;
    const showProgress = progress.step(`Reading ${imageTitle(image)}`);
    await saveStream(restic, {
      name: IMAGE_FILE,
      labels: imageLabels({ set, fingerprint, contentType }),
      signal,
      onLocked: progress.onLocked,
      onProgress: (bytes) => showProgress(bytes, exported.sizeBytes),
      source: (write, ended) => write(exported.kind === 'single' ? createReadStream(exported.path) : exported.body(), ended),
    });
  }
}
