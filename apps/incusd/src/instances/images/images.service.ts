import { Inject, Injectable } from '@nestjs/common';
import { Fault, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { isUnsetTimestamp } from '@incus/api/values/time.js';
import type { Image, ImagePut } from '@incus/api/images/image.js';
import {
  getImage,
  type ImageRecord,
  type ImageScope,
  listImageFingerprints,
  listImages,
  updateImage,
} from '@incus/db/repositories/images/images.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type Caller, isTrusted, link } from '../../core/access/caller.js';
import { listed } from '../../core/access/rights.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';
import { ImageRemoval } from './image-removal.js';
import { renderImage } from './image-render.js';
import { ImageTokens } from './image-tokens.js';
import { announce } from './image-events.js';
import { demandDeletion, shownPayerOf } from './charged-images.js';

/** An image somebody may see: its record, for what else is done with it. */
export interface VisibleImage {
  readonly record: ImageRecord;
  readonly image: Image;
}

/** `/1.0/images`: looking at images, changing and deleting them. */
@Injectable()
export class ImagesService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ImageRemoval) private readonly removal: ImageRemoval,
    @Inject(ImageTokens) private readonly tokens: ImageTokens,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  async list(caller: Caller): Promise<Image[]> {
    return this.store.read((view) => {
      const isSeen = listed(view, caller, 'images');
      return listImages(view, scopeOf(caller))
        .filter((image) => image.public || isSeen(image.project, image.fingerprint))
        .map((image) => renderImage(image, shownPayerOf(view, caller, image)));
    });
  }

  async fingerprints(caller: Caller): Promise<readonly { readonly fingerprint: string }[]> {
    return this.store.read((view) => {
      const isSeen = listed(view, caller, 'images');
      return listImageFingerprints(view, scopeOf(caller)).filter((image) => image.public || isSeen(image.project, image.fingerprint));
    });
  }

  /**
   * An image by the beginning of its fingerprint, if the caller may see it: everybody may see public ones, strangers
   * with a secret that one.
   * @throws Fault `not-found`, in the same words whether it is missing or private.
   */
  async get(caller: Caller, prefix: string, secret: string): Promise<VisibleImage> {
    const missing = (fingerprint: string): Fault => notFound(`Image "${fingerprint}" not found`, coded('no-image'));
    const record = await this.store.read((view) => {
      try {
        return getImage(view, { project: caller.project }, prefix);
      } catch (error) {
        throw error instanceof Fault && error.kind === 'not-found' ? missing(prefix) : error;
      }
    });
    const token = this.tokens.use(undefined, record.fingerprint, secret);
    if (!record.public && !isTrusted(caller) && token === undefined) throw missing(prefix);
    const payer = this.store.readNow((view) => shownPayerOf(view, caller, record));
    return { record, image: renderImage(record, payer) };
  }

  /** @param change Computes the new content from the current one, and may refuse (ETag). */
  async replace(caller: Caller, prefix: string, change: (current: Image) => ImagePut): Promise<void> {
    await this.change(caller, prefix, (current, record) => {
      const put = change(current);
      return {
        public: put.public,
        autoUpdate: put.auto_update,
        // The zero time means "not said" here: an expiry can be moved, not taken back.
        expiresAt: isUnsetTimestamp(put.expires_at) ? record.expiresAt : put.expires_at,
        properties: put.properties,
        filename: record.filename,
        profiles: put.profiles ?? ['default'],
      };
    });
  }

  /** PATCH of an image merges single properties, and replaces the other fields that it has. */
  async patch(caller: Caller, prefix: string, patch: Partial<ImagePut>, check: (current: Image) => void): Promise<void> {
    await this.change(caller, prefix, (current, record) => {
      check(current);
      return {
        public: patch.public ?? current.public,
        autoUpdate: patch.auto_update ?? current.auto_update,
        expiresAt: patch.expires_at === undefined || isUnsetTimestamp(patch.expires_at) ? record.expiresAt : patch.expires_at,
        properties: { ...current.properties, ...patch.properties },
        filename: record.filename,
        profiles: patch.profiles ?? undefined,
      };
    });
  }

  private async change(
    caller: Caller,
    prefix: string,
    contentOf: (current: Image, record: ImageRecord) => Parameters<typeof updateImage>[3],
  ): Promise<void> {
    await this.store.transaction(async (tx) => {
      const record = getImage(tx, { project: caller.project }, prefix);
      await updateImage(tx, caller.project, record.id, contentOf(renderImage(record), record));
      announce(tx, caller, 'image-updated', record.fingerprint);
    });
  }

  async remove(caller: Caller, prefix: string): Promise<Operation> {
    const { fingerprint } = await this.store.read((view) => {
      const image = getImage(view, { project: caller.project }, prefix);
      demandDeletion(view, caller, image);
      return image;
    });
    return this.operations.begin(caller, {
      description: 'Deleting image',
      project: caller.project,
      resources: { images: [link(caller.project, 'images', fingerprint)] },
      run: () => this.removal.remove(caller, fingerprint),
    });
  }

  async createSecret(caller: Caller, prefix: string): Promise<Operation> {
    const { fingerprint } = await this.store.read((view) => getImage(view, { project: caller.project }, prefix));
    return this.tokens.create(caller, fingerprint);
  }
}

const scopeOf = (caller: Caller): ImageScope => ({
  project: caller.allProjects ? undefined : caller.project,
  publicOnly: !isTrusted(caller),
});
