import { Inject, Injectable } from '@nestjs/common';
import { faultFrom, notFound, publicMessageOf } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { findImageAlias } from '@incus/db/repositories/images/images-aliases.repository.js';
import { findImage } from '@incus/db/repositories/images/images.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { readStream } from '@incus/drivers/restic/save-stream.js';
import { demandInProject } from '../../../core/access/authorizer.js';
import type { Caller } from '../../../core/access/caller.js';
import { StoreOf } from '../../../core/store.port.js';
import { ImageUploadService } from '../../../instances/images/image-upload.service.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { IMAGE_FILE, imageTitle, listImageSnapshots, type StackImage } from '../core/stored-images.js';
import type { RestoreWork } from './backup-reading.js';

/** Imports the images in the backup of a stack, as uploads of the caller. */
@Injectable()
export class ImageRestores {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ImageUploadService) private readonly uploads: ImageUploadService,
  ) {}

  /** The services run without their images, so a failure is only a warning. */
  async importMissing(caller: Caller, found: FoundBackup, images: readonly StackImage[], work: RestoreWork): Promise<void> {
    for (const image of images) {
      if (this.store.readNow((view) => findImage(view, caller.project, image.fingerprint)) !== undefined) continue;
      work.progress.say(`Importing ${imageTitle(image)}`);
      await this.importImage(caller, found, image, work).catch((error: unknown) => {
        work.signal.throwIfAborted();
        work.warn(`The ${imageTitle(image)} is not restored: ${publicMessageOf(error)}`);
      });
    }
  }

  private async importImage(caller: Caller, { restic, backup }: FoundBackup, image: StackImage, work: RestoreWork): Promise<void> {
    const { fingerprint, properties } = image;
    const home = this.store.readNow((view) => effectiveProject(view, caller.project, 'images'));
    for (const project of [caller.project, home]) demandInProject(caller, 'can_create_images', project);
    const snapshots = await listImageSnapshots(restic, work.signal);
    const snapshot = snapshots.find((one) => one.set === backup.set && one.fingerprint === fingerprint);
    if (snapshot === undefined) throw notFound('The backup lacks it');
    const taken = this.store.readNow((view) => image.aliases.filter((name) => findImageAlias(view, home, name) !== undefined));
    const headers = {
      contentType: snapshot.contentType,
      fingerprint,
      properties,
      aliases: image.aliases.filter((name) => !taken.includes(name)),
      public: false,
      filename: '',
      profiles: undefined,
      secret: '',
    };
    const body = readStream(restic, snapshot.id, IMAGE_FILE, work.signal);
    const upload = await this.uploads.receive(caller, headers, body, undefined).finally(() => body.destroy());
    await upload.done;
    if (upload.failure !== undefined) throw faultFrom('Failed to import it', upload.failure);
    for (const name of taken) work.warn(`The ${imageTitle(image)} had the alias ${quote(name)}, which a different image has now`);
  }
}
