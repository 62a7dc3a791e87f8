import { Inject, Injectable } from '@nestjs/common';
import { invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { ImagesPost, ImagesPostSource } from '@incus/api/images/image.js';
import {
  findImage,
  findImagesAnywhere,
  getImage,
  type ImageRecord,
  insertImage,
  updateImage,
} from '@incus/db/repositories/images/images.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import { demand } from '../../core/access/authorizer.js';
import { type Caller, DEFAULT_PROJECT } from '../../core/access/caller.js';
import { sees } from '../../core/access/rights.js';
import { clock } from '../../core/clock.js';
import type { Operation } from '../../core/operations/operation.js';
import { type MemberName, MemberNameOf } from '../../core/member/member-name.js';
import { StoreOf } from '../../core/store.port.js';
import { ImageFileStore } from './image-files.js';
import { addAliases } from './image-intake.js';
import { announce } from './image-events.js';
import { sourceName } from './source-name.js';

/** Copies an image of this server into another project, or updates it in its own. */
@Injectable()
export class ImageCopyService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ImageFileStore) private readonly files: ImageFileStore,
    @MemberNameOf private readonly memberName: MemberName,
  ) {}

  async copy(caller: Caller, post: ImagesPost, source: ImagesPostSource, operation: Operation): Promise<void> {
    const wanted = sourceName(source);
    const { fingerprint } = await this.store.read((view) => sourceOf(view, caller, wanted, source.project));
    const image = await this.files.exclusive(fingerprint, () =>
      this.store.transaction((tx) => this.copyInto(tx, caller, post, fingerprint)),
    );
    operation.updateMetadata({ fingerprint, size: String(image.sizeBytes) });
  }

  private async copyInto(tx: Tx, caller: Caller, post: ImagesPost, fingerprint: string): Promise<ImageRecord> {
    const own = findImage(tx, caller.project, fingerprint);
    const image = own ?? sourceOf(tx, caller, fingerprint, post.source?.project ?? '');
    const content = {
      public: post.public,
      autoUpdate: post.auto_update,
      expiresAt: image.expiresAt,
      filename: post.filename === '' ? image.filename : post.filename,
      properties: { ...image.properties, ...post.properties },
      profiles: post.profiles ?? ['default'],
    };
    if (own !== undefined) {
      demand(caller, 'can_edit', { type: 'image', project: own.project, name: fingerprint });
      await updateImage(tx, caller.project, own.id, content);
      announce(tx, caller, 'image-updated', fingerprint);
    } else {
      const { sizeBytes, architecture, type, createdAt } = image;
      const uploadedAt = clock.timestamp();
      await insertImage(tx, {
        ...content,
        fingerprint,
        sizeBytes,
        architecture,
        type,
        createdAt,
        uploadedAt,
        project: caller.project,
        member: this.memberName(),
      });
      announce(tx, caller, 'image-created', fingerprint, { type });
    }
    const copy = getImage(tx, { project: caller.project }, fingerprint);
    await addAliases(tx, caller, copy, post.aliases ?? []);
    return copy;
  }
}

/**
 * The image must be public or in a project that the caller can see: a fingerprint is not a secret, but the content may be. Any tenant can
 * publish an image, so the named project comes first, and a prefix must be unique.
 */
function sourceOf(view: View, caller: Caller, prefix: string, project: string): ImageRecord {
  const visible = findImagesAnywhere(view, prefix).filter(
    (candidate) =>
      candidate.public || candidate.project === caller.project || sees(caller, 'image', candidate.project, candidate.fingerprint),
  );
  const named = visible.filter((candidate) => candidate.project === (project || DEFAULT_PROJECT));
  const [image, ...others] = named.length > 0 ? named : visible;
  if (image === undefined) throw notFound('Image not found', coded('no-image'));
  if (others.some(({ fingerprint }) => fingerprint !== image.fingerprint)) throw invalid('More than one image matches');
  return image;
}
