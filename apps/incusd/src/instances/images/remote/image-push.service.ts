import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import type { ImageExportPost } from '@incus/api/images/image.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import { uploadImage } from '@incus/client/image-transfer.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import { getImage } from '@incus/db/repositories/images/images.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../../core/access/caller.js';
import { clock } from '../../../core/clock.js';
import type { Operation } from '../../../core/operations/operation.js';
import { OperationsService } from '../../../core/operations/operations.service.js';
import { StoreOf } from '../../../core/store.port.js';
import { announce } from '../image-events.js';
import { ImageFetcher } from '../image-fetcher.js';
import { strangerClient } from './incus-server.js';
import { remoteFault } from './remote-server.js';
import { RemoteServers } from './remote-servers.js';

/** How long the other server may take to look at an image before it is asked again, in seconds. */
const WAIT_S = 20;

/** `POST /1.0/images/{fingerprint}/export`: an image goes to a server that gave out a secret for it. */
@Injectable()
export class ImagePushService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(RemoteServers) private readonly servers: RemoteServers,
    @Inject(ImageFetcher) private readonly fetcher: ImageFetcher,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  /** @throws Fault `not-found`; `invalid` for a certificate that is none */
  async push(caller: Caller, prefix: string, post: ImageExportPost): Promise<Operation> {
    const image = await this.store.read((view) => getImage(view, { project: caller.project }, prefix));
    if (!/^https?:\/\/./.test(post.target) || !URL.canParse(post.target)) throw invalid('Invalid target for the image push');
    const client = strangerClient(this.servers.web(caller.project, post.target, post.certificate), post.target, post.project);
    return this.operations.begin(caller, {
      description: 'Downloading image',
      project: caller.project,
      resources: {},
      run: async (_operation, signal) => {
        const files = await this.fetcher.ensure(image.fingerprint);
        await this.send(client, post, { ...image, ...files }, signal);
        await this.store.transaction(async (tx) => announce(tx, caller, 'image-retrieved', image.fingerprint, { target: post.target }));
      },
    });
  }

  private async send(
    client: IncusClient,
    post: ImageExportPost,
    image: { readonly fingerprint: string; readonly type: string; readonly metadataPath: string; readonly rootfsPath: string | undefined },
    signal: AbortSignal,
  ): Promise<void> {
    const { fingerprint } = image;
    const files = { metadata: image.metadataPath, rootfs: image.rootfsPath, isVirtualMachine: image.type === 'virtual-machine' };
    const request = { filename: fingerprint, profiles: post.profiles };
    try {
      const upload = await uploadImage(client, request, files, undefined, { permit: { fingerprint, secret: post.secret }, signal });
      await waitFor(client, upload.state, signal);
    } catch (error) {
      throw remoteFault('Failed pushing image', error);
    }
  }
}

/** @throws Error with what went wrong there. */
async function waitFor(client: IncusClient, operation: OperationRecord, signal: AbortSignal): Promise<void> {
  const secret = operation.metadata?.['secret'];
  const query = { timeout: WAIT_S, ...(typeof secret === 'string' ? { secret } : {}) };
  for (;;) {
    const { value } = await client.get<OperationRecord>(path`/1.0/operations/${operation.id}/wait`, { query, signal });
    if (value.status_code === 200) return;
    if (value.status_code >= 400) throw new Fault('internal', `Failed operation "${value.status}": "${value.err}"`);
    await clock.sleep(100, signal).catch((error: unknown) => {
      throw new Fault('internal', `Cancelled: ${messageOf(error)}`);
    });
  }
}
