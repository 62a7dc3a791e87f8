import { randomBytes } from 'node:crypto';
import type { Readable } from 'node:stream';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid } from '@incus/base/fault.js';
import { isUnsetTimestamp } from '@incus/api/values/time.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type ReceivedImage, receiveImage, type UploadOptions } from '@incus/drivers/image/packing/image-upload.js';
import { isOciArchive } from '@incus/drivers/image/oci/archive-files.js';
import { type Caller, isTrusted } from '../../core/access/caller.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';
import { ImageFileStore } from './image-files.js';
import { ImageIntake } from './image-intake.js';
import { ImageTokens, type PushedImage } from './image-tokens.js';
import { describeImage, describeImageOrDisk } from './received-image.js';
import type { UploadHeaders } from './upload-headers.js';
import type { DiskClaim } from '../../storage/core/disk-claims.js';
import { ArchiveImport } from './archive-import.js';

/** What came in, or why it is no image: clients learn that from the operation. */
type Received = { readonly image: ReceivedImage } | { readonly refusal: Fault };

interface Upload {
  readonly headers: UploadHeaders;
  readonly received: Received;
  readonly pushed: PushedImage | undefined;
  readonly claim: DiskClaim;
}

/** `POST /1.0/images` with an image as its body. */
@Injectable()
export class ImageUploadService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ImageFileStore) private readonly files: ImageFileStore,
    @Inject(ImageIntake) private readonly intake: ImageIntake,
    @Inject(ImageTokens) private readonly tokens: ImageTokens,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(ArchiveImport) private readonly archives: ArchiveImport,
  ) {}

  /**
   * Uses up the secret the request carries, if any: before the body is read, whoever sends it.
   * @throws Fault `forbidden` for a stranger without a valid one.
   */
  admit(caller: Caller, headers: UploadHeaders): PushedImage | undefined {
    const token = this.tokens.use(caller.project, headers.fingerprint, headers.secret);
    if (!isTrusted(caller) && token?.pushed === undefined) throw new Fault('forbidden', 'not authorized');
    return token?.pushed;
  }

  /**
   * Receives the whole body, then answers with the operation that looks at it. An upload that breaks off leaves nothing.
   * @param pushed What the secret's owner wants of the image.
   */
  async receive(caller: Caller, headers: UploadHeaders, body: Readable, pushed: PushedImage | undefined): Promise<Operation> {
    await this.store.read((view) => getProject(view, caller.project));
    const claim = this.intake.claim(caller);
    const options = { contentType: headers.contentType, stagingFolder: this.files.folder, room: claim };
    let folder: string | undefined;
    const discard = async (): Promise<void> => {
      claim.release();
      if (folder !== undefined) await this.files.removeBuildFolder(folder);
    };
    try {
      const received = await this.files.use(() => receiveOrRefuse(body, options));
      folder = 'image' in received ? received.image.folder : undefined;
      return this.operations.begin(caller, {
        description: 'Downloading image',
        project: caller.project,
        resources: {},
        // A stranger needs a secret of its own to wait for the outcome.
        ...(pushed === undefined ? {} : { metadata: { secret: randomBytes(32).toString('hex') } }),
        run: async (operation, signal) => {
          try {
            await this.takeIn(caller, { headers, received, pushed, claim }, operation, signal);
          } finally {
            await discard();
          }
        },
      });
    } catch (error) {
      await discard();
      throw error;
    }
  }

  private async takeIn(caller: Caller, upload: Upload, operation: Operation, signal: AbortSignal): Promise<void> {
    const { headers, received, pushed, claim } = upload;
    if ('refusal' in received) throw received.refusal;
    const { image } = received;
    if (headers.fingerprint !== '' && headers.fingerprint !== image.fingerprint) {
      throw invalid(`fingerprints don't match, got ${image.fingerprint} expected ${headers.fingerprint}`);
    }
    if (pushed === undefined && image.kind === 'unified' && (await this.files.use(() => isOciArchive(image.metadataPath))))
      return this.archives.run(caller, { received: image, headers, claim, operation, signal });
    const filename = image.kind === 'unified' ? headers.filename : image.filename;
    const options = { filename, room: claim, architecture: headers.properties['architecture'] ?? '' };
    // The secret of a push is for one fingerprint, which a conversion would change.
    const described = await (pushed === undefined
      ? this.files.use(() => describeImageOrDisk(image, options, operation, signal))
      : describeImage(image, signal));
    const ownAliases = headers.aliases.map((name) => ({ name, description: '' }));
    await this.intake.add(
      caller,
      {
        ...described,
        claim,
        filename,
        public: pushed?.public ?? headers.public,
        autoUpdate: false,
        expiresAt: pushed === undefined ? described.expiresAt : expiryOf(pushed),
        properties: { ...(pushed?.properties ?? described.properties), ...headers.properties },
        profiles: headers.profiles,
        aliases: pushed?.aliases ?? ownAliases,
        duplicateText: 'Image with same fingerprint already exists',
      },
      operation,
      signal,
    );
  }
}

const expiryOf = ({ expiresAt }: PushedImage): string | undefined => (isUnsetTimestamp(expiresAt) ? undefined : expiresAt);

/**
 * A body that arrived in full but is no image is the operation's failure; one that did not arrive is the request's. What
 * is refused is read to its end all the same: the client wants to finish before it listens.
 */
async function receiveOrRefuse(body: Readable, options: UploadOptions & { readonly room: DiskClaim }): Promise<Received> {
  try {
    return { image: await receiveImage(body, options) };
  } catch (error) {
    if (!(error instanceof Fault) || error.kind !== 'invalid') throw error;
    options.room.release();
    for await (const chunk of body.iterator({ destroyOnReturn: false })) void chunk;
    return { refusal: error };
  }
}
