import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { IMPORTED_ID } from '@incus/api/images/imported-images.js';
import { architectureOfNode } from '@incus/api/values/architecture.js';
import { imageAliasNameError, requireName } from '@incus/api/values/names.js';
import { findImageAlias, updateImageAlias } from '@incus/db/repositories/images/images-aliases.repository.js';
import { getImage, listImages } from '@incus/db/repositories/images/images.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import { findProgram } from '@incus/drivers/host/programs/find-program.js';
import { installAdvice } from '@incus/drivers/host/programs/packages.js';
import type { ArchivedImage } from '@incus/drivers/image/oci/archived-images.js';
import { OciArchive } from '@incus/drivers/image/oci/oci-archive.js';
import type { ReceivedImage } from '@incus/drivers/image/packing/image-upload.js';
import { demand } from '../../core/access/authorizer.js';
import type { Caller } from '../../core/access/caller.js';
import { projectObject } from '../../core/access/entitlements.js';
import { Settings } from '../../core/config/settings.js';
import type { Operation } from '../../core/operations/operation.js';
import { stepProgress } from '../../core/operations/step-progress.js';
import { StoreOf } from '../../core/store.port.js';
import type { DiskClaim } from '../../storage/core/disk-claims.js';
import { announceAlias } from './image-aliases.service.js';
import { ImageFileStore } from './image-files.js';
import { addAliases, ImageIntake } from './image-intake.js';
import { describeImage } from './received-image.js';
import type { UploadHeaders } from './upload-headers.js';

export interface ArchiveUpload {
  readonly received: ReceivedImage;
  readonly headers: UploadHeaders;
  readonly claim: DiskClaim;
  readonly operation: Operation;
  readonly signal: AbortSignal;
}

/** Imports the images of `docker save` or of an OCI archive. As with `docker load`, a tag moves, and a known image is no error. */
@Injectable()
export class ArchiveImport {
  constructor(
    @StoreOf private readonly store: Store,
    @Settings private readonly settings: Settings,
    @Inject(ImageFileStore) private readonly files: ImageFileStore,
    @Inject(ImageIntake) private readonly intake: ImageIntake,
  ) {}

  /** The operation gets the fingerprint of the first image, and a note for each. @throws Fault */
  async run(caller: Caller, upload: ArchiveUpload): Promise<void> {
    const { received, headers, claim, operation, signal } = upload;
    if ((await findProgram('umoci')) === undefined) throw new Fault('internal', `OCI images need umoci. ${installAdvice('umoci')}`);
    for (const name of headers.aliases) requireName(imageAliasNameError, name);
    operation.allowCancel(true);
    const options = { room: claim, signal, onProgress: stepProgress(operation, 'download_progress') };
    const archive = await this.files.use(() => OciArchive.open(received, architectureOfNode(process.arch), options));
    for (const { tags } of archive.images) this.store.readNow((view) => demandTags(view, caller, tags));
    const notes: string[] = [];
    for (const [index, image] of archive.images.entries()) {
      const known = this.knownFingerprint(caller, image);
      const fingerprint = known ?? (await this.add(caller, archive, image, upload));
      const { sizeBytes } = await this.store.transaction((tx) =>
        nameImage(tx, caller, fingerprint, image.tags, index === 0 ? headers.aliases : []),
      );
      const names = image.tags.length === 0 ? 'has no name in the archive' : `is named ${image.tags.join(', ')}`;
      notes.push(
        `Image ${fingerprint.slice(0, 12)} ${names}${known === undefined ? '' : '. The server had it already, and keeps its settings'}`,
      );
      operation.updateMetadata({ notes: [...notes], ...(index === 0 ? { fingerprint, size: String(sizeBytes) } : {}) });
    }
  }

  /** Two conversions of one image can differ in the times of directories. */
  private knownFingerprint({ project }: Caller, { config }: ArchivedImage): string | undefined {
    const images = this.store.readNow((view) => listImages(view, { project }));
    // A downloaded image has the properties that its server chose.
    return images.find(({ properties, cached, origin }) => !cached && origin === undefined && properties[IMPORTED_ID] === config.digest)
      ?.fingerprint;
  }

  private async add(
    caller: Caller,
    archive: OciArchive,
    image: ArchivedImage,
    { headers, operation, signal }: ArchiveUpload,
  ): Promise<string> {
    const [name = image.config.digest] = image.tags;
    const properties = { type: 'oci', id: name, description: `${name} (OCI)`, [IMPORTED_ID]: image.config.digest };
    const claim = this.intake.claim(caller);
    operation.updateMetadata({ download_progress: `Converting ${name}` });
    try {
      const conversion = { properties, sidecarPath: this.settings.paths.sidecar, room: claim, signal, onProgress: () => undefined };
      const described = await describeImage(await this.files.use(() => archive.convert(image, conversion)), signal);
      const incoming = {
        ...described,
        claim,
        filename: '',
        public: headers.public,
        autoUpdate: false,
        properties: { ...described.properties, ...headers.properties },
        profiles: headers.profiles,
        aliases: [],
        duplicateText: 'Image with same fingerprint already exists',
      };
      await this.intake.add(caller, incoming, undefined, signal);
      return described.fingerprint;
    } finally {
      claim.release();
    }
  }
}

/** @throws Fault `forbidden` */
function demandTags(view: View, caller: Caller, tags: readonly string[]): void {
  const project = effectiveProject(view, caller.project, 'images');
  for (const name of tags) {
    if (findImageAlias(view, project, name) === undefined) demand(caller, 'can_create_image_aliases', projectObject(project));
    else demand(caller, 'can_edit', { type: 'image_alias', project, name });
  }
}

/** @param tags Taken from other images. @param aliases Must be free. */
async function nameImage(tx: Tx, caller: Caller, fingerprint: string, tags: readonly string[], aliases: readonly string[]) {
  const image = getImage(tx, { project: caller.project }, fingerprint);
  demandTags(tx, caller, tags);
  for (const name of tags) {
    const alias = findImageAlias(tx, caller.project, name);
    if (alias === undefined || alias.target === fingerprint) continue;
    await updateImageAlias(tx, alias.id, { imageId: image.id, description: alias.description });
    announceAlias(tx, caller, 'image-alias-updated', name, { target: fingerprint });
  }
  const all = [...tags, ...aliases].map((name) => ({ name, description: '' }));
  await addAliases(tx, caller, image, all);
  return image;
}
