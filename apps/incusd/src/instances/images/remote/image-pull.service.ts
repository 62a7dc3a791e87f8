import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { ImagesPost, ImagesPostSource } from '@incus/api/images/image.js';
import { getImage, type ImageRecord, updateImage } from '@incus/db/repositories/images/images.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../../core/access/caller.js';
import type { Operation } from '../../../core/operations/operation.js';
import { StoreOf } from '../../../core/store.port.js';
import { addAliases } from '../image-intake.js';
import { announce } from '../image-events.js';
import { ImageDownloads, type WantedImage } from './image-downloads.service.js';
import { ImageLocations } from './image-locations.js';
import { sourceName } from '../source-name.js';

/** Downloads an image that a client asks for, from an image server or a URL. */
@Injectable()
export class ImagePullService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ImageDownloads) private readonly downloads: ImageDownloads,
    @Inject(ImageLocations) private readonly locations: ImageLocations,
  ) {}

  async download(caller: Caller, post: ImagesPost, source: ImagesPostSource, operation: Operation, signal: AbortSignal): Promise<void> {
    const name = sourceName(source);
    const { server, protocol, certificate, secret, project } = source;
    const wanted = { ...wishOf(post), name, type: source.image_type, place: { server, protocol, certificate, secret, project } };
    const { image, isNew } = await this.downloads.obtain(caller, wanted, operation, signal);
    await this.finish(caller, post, { image, isNew, profiles: post.profiles ?? ['default'] }, operation);
  }

  /** The URL of an image or a disk, or a URL whose response headers give the image's location and hash. */
  async fetch(
    caller: Caller,
    post: ImagesPost,
    { url, fingerprint }: ImagesPostSource,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    if (url === '') throw invalid('Missing URL');
    const place = await this.locations.resolve(caller.project, url, signal);
    const wanted = { ...wishOf(post), ...place, name: place.name || fingerprint, type: '', architecture: post.properties['architecture'] };
    const { image, isNew } = await (wanted.name === ''
      ? this.downloads.obtainUnverified(caller, wanted, operation, signal)
      : this.downloads.obtain(caller, wanted, operation, signal));
    await this.finish(caller, post, { image, isNew, profiles: undefined }, operation);
  }

  /** Values in the request override those of the image. */
  private async finish(
    caller: Caller,
    post: ImagesPost,
    got: { readonly image: ImageRecord; readonly isNew: boolean; readonly profiles: readonly string[] | undefined },
    operation: Operation,
  ): Promise<void> {
    const { fingerprint, sizeBytes } = got.image;
    operation.updateMetadata({ fingerprint, size: String(sizeBytes) });
    await this.store.transaction(async (tx) => {
      const image = getImage(tx, { project: caller.project }, fingerprint);
      await updateImage(tx, caller.project, image.id, {
        public: post.public,
        autoUpdate: post.auto_update,
        expiresAt: image.expiresAt,
        filename: post.filename,
        properties: { ...image.properties, ...post.properties },
        profiles: got.profiles,
      });
      await addAliases(tx, caller, image, post.aliases ?? []);
      if (!got.isNew) announce(tx, caller, 'image-created', fingerprint, { type: image.type });
    });
  }
}

const wishOf = (post: ImagesPost): Pick<WantedImage, 'public' | 'autoUpdate' | 'forInstance'> => ({
  public: post.public,
  autoUpdate: post.auto_update,
  forInstance: false,
});
