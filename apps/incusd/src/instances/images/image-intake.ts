import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { coded } from '@incus/base/standard-refusal.js';
import { imageAliasNameError, requireName } from '@incus/api/values/names.js';
import type { ImageAlias } from '@incus/api/images/image.js';
import { findImageAlias, insertImageAlias } from '@incus/db/repositories/images/images-aliases.repository.js';
import { countImageRecords, findImage, insertImage, type NewImage } from '@incus/db/repositories/images/images.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import { detectPacking } from '@incus/drivers/image/archive/compression.js';
import { checkImageDisks } from '@incus/drivers/image/foreign/image-disks.js';
import { clock } from '../../core/clock.js';
import type { Operation } from '../../core/operations/operation.js';
import { type MemberName, MemberNameOf } from '../../core/member/member-name.js';
import { StoreOf } from '../../core/store.port.js';
import { announceAlias } from './image-aliases.service.js';
import { ImageFileStore, type IncomingFiles } from './image-files.js';
import { type Actor, announce } from './image-events.js';
import { ImageReplication } from './image-replication.js';
import { type DiskClaim, DiskClaims } from '../../storage/core/disk-claims.js';
import { requireProperSplit } from '@incus/drivers/image/packing/image-split.js';

/** An image that is completely here and wants to become one of the project's. */
export interface IncomingImage extends Omit<NewImage, 'project' | 'member' | 'uploadedAt'> {
  readonly files: IncomingFiles;
  /** From {@link ImageIntake.claim}. It has counted the files while they arrived, and ends when the record counts them. */
  readonly claim: DiskClaim;
  readonly aliases: readonly ImageAlias[];
  /** What to say when the project has this image already. */
  readonly duplicateText: string;
  /** This server made its files of an instance. */
  readonly isPublished?: boolean;
}

/** The last step of every way an image can come: files to their place, and the records, both or neither. */
@Injectable()
export class ImageIntake {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ImageFileStore) private readonly files: ImageFileStore,
    @Inject(ImageReplication) private readonly replication: ImageReplication,
    @MemberNameOf private readonly memberName: MemberName,
    @Inject(DiskClaims) private readonly claims: DiskClaims,
  ) {}

  /** The first step of every way. The caller releases the claim at its end. */
  claim(actor: Actor): DiskClaim {
    return this.claims.open(actor.project);
  }

  /** @throws Fault `conflict` when the project has the image, or one of the aliases. */
  async add(actor: Actor, image: IncomingImage, operation: Operation | undefined, signal?: AbortSignal): Promise<void> {
    // Clients learn the fingerprint even of an image that was refused: that is how they find the one that is there.
    operation?.updateMetadata({ fingerprint: image.fingerprint, size: String(image.sizeBytes) });
    for (const alias of image.aliases) requireName(imageAliasNameError, alias.name);
    // Otherwise the first instance would be the one to find out.
    if (image.type === 'container' && image.files.rootfsPath !== undefined) await detectPacking(image.files.rootfsPath);
    // An image for an instance is unpacked next, with the same checks.
    if (image.type === 'virtual-machine' && image.cached !== true && image.isPublished !== true) {
      await this.files.inBuildFolder((folder) => checkImageDisks(image.files, { folder, room: image.claim, signal }));
    }
    if (image.isPublished !== true) await this.files.use(() => requireProperSplit(image.files, signal));
    await this.files.exclusive(image.fingerprint, () => Undo.run((undo) => this.addExclusively(actor, image, undo)));
    image.claim.release();
    // An instance does not wait for copies that it does not need.
    const copies = this.replication.spread(image.fingerprint);
    if (image.cached !== true) await copies;
  }

  private async addExclusively(actor: Actor, image: IncomingImage, undo: Undo): Promise<void> {
    const { isHere, isKept } = await this.store.read((view) => ({
      isHere: findImage(view, actor.project, image.fingerprint) !== undefined,
      isKept: countImageRecords(view, image.fingerprint) > 0,
    }));
    if (isHere) throw conflict(image.duplicateText, coded('image-exists'));
    // Another project that has the image keeps the files, which are equal.
    if (isKept) await this.files.requireSameParts(image.fingerprint, image.files);
    else undo.add('image files', () => this.files.remove(image.fingerprint));
    await this.files.place(image.fingerprint, image.files);
    const uploadedAt = clock.timestamp();
    await this.store.transaction(async (tx) => {
      const id = await insertImage(tx, { ...image, project: actor.project, member: this.memberName(), uploadedAt });
      await addAliases(tx, actor, { id, fingerprint: image.fingerprint }, image.aliases);
      announce(tx, actor, 'image-created', image.fingerprint, { type: image.type });
    });
  }
}

/** An alias that already stands for this image is none to complain about. */
export async function addAliases(
  tx: Tx,
  actor: Actor,
  image: { readonly id: number; readonly fingerprint: string },
  aliases: readonly ImageAlias[],
): Promise<void> {
  for (const { name, description } of aliases) {
    const existing = findImageAlias(tx, actor.project, name);
    if (existing?.target === image.fingerprint) continue;
    if (existing !== undefined) throw conflict(`Alias already exists: ${name}`, coded('name-taken'));
    await insertImageAlias(tx, actor.project, { name, description, imageId: image.id });
    announceAlias(tx, actor, 'image-alias-created', name, { target: image.fingerprint });
  }
}
