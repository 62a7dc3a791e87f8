import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { ImagesPost, ImagesPostSource } from '@incus/api/images/image.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { demandInstanceFiles } from '../../core/access/referenced-objects.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';
import { ImagePublishService } from './image-publish.service.js';
import { ImageTokens } from '../images/image-tokens.js';
import { ImagePullService } from '../images/remote/image-pull.service.js';
import { ImageCopyService } from '../images/image-copy.service.js';

/** `POST /1.0/images` with a JSON body: every way to get an image that is not an upload. */
@Injectable()
export class ImagePostService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ImageTokens) private readonly tokens: ImageTokens,
    @Inject(ImagePullService) private readonly pulls: ImagePullService,
    @Inject(ImageCopyService) private readonly copies: ImageCopyService,
    @Inject(ImagePublishService) private readonly publishing: ImagePublishService,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  /** As in Incus, an invalid source of a known type fails the operation. An unsupported source fails the request. */
  create(caller: Caller, post: ImagesPost): Operation {
    const { source } = post;
    if (source === null) throw invalid('Invalid images JSON');
    // No client could follow an operation in a project that does not exist.
    this.store.readNow((view) => getProject(view, caller.project));
    if (source.mode === 'push') return this.prepareUpload(caller, post, source);
    return this.operations.begin(caller, {
      description: 'Downloading image',
      project: caller.project,
      resources: {},
      run: this.workFor(caller, post, source),
    });
  }

  private workFor(
    caller: Caller,
    post: ImagesPost,
    source: ImagesPostSource,
  ): (operation: Operation, signal: AbortSignal) => Promise<void> {
    switch (source.type) {
      case 'container':
      case 'instance':
      case 'virtual-machine':
      case 'snapshot':
        demandInstanceFiles(caller, caller.project, source.name);
        return (operation, signal) =>
          this.operations.scheduler.run('archive', { owner: caller.project, signal, disks: this.publishing.disksOf(caller, source) }, () =>
            this.publishing.publish(caller, post, source, operation, signal),
          );
      case 'image':
        if (source.server === '') return (operation) => this.copies.copy(caller, post, source, operation);
        return (operation, signal) => this.pulls.download(caller, post, source, operation, signal);
      case 'url':
        return (operation, signal) => this.pulls.fetch(caller, post, source, operation, signal);
      default:
        throw invalid('Invalid images JSON');
    }
  }

  /** A server that wants to push an image here gets a secret for its upload. */
  private prepareUpload(caller: Caller, post: ImagesPost, source: ImagesPostSource): Operation {
    return this.tokens.create(caller, source.fingerprint, {
      aliases: post.aliases ?? [],
      expiresAt: post.expires_at,
      properties: post.properties,
      public: post.public,
    });
  }
}
