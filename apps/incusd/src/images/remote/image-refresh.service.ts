import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom, messageOf, notFound } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import {
  deleteImage,
  findImage,
  getImage,
  type ImageRecord,
  inheritImage,
  listAutoUpdatedImages,
  membersOfImage,
} from '@incus/db/repositories/images/images.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Caller } from '../../access/caller.js';
import { Loop } from '../../loop.js';
import { type Peers, PeersOf } from '../../member/peers.js';
import { Log } from '../../log.js';
import type { Operation } from '../../operations/operation.js';
import { OperationsService } from '../../operations/operations.service.js';
import { type MemberName, MemberNameOf } from '../../member/member-name.js';
import { StoreOf } from '../../store.port.js';
import { type Actor, announce } from '../image-events.js';
import { ImageRemoval } from '../image-removal.js';
import { ImageDownloads } from './image-downloads.service.js';

const HOUR_MS = 3600 * 1000;
/** Another member's download may take long. */
const FETCH_MS = 30 * 60_000;

/**
 * Images that follow what their alias stands for at their origin: when somebody asks, and by themselves at the start and
 * every `images.auto_update_interval` hours.
 *
 * The new image takes the old one's place in one transaction. Until then, and when anything goes wrong, the old one stays.
 */
@Injectable()
export class ImageRefreshService {
  private readonly updates = new Loop(
    () => this.updateInOperation(this.hours++),
    (err) => this.log.error({ err }, 'could not look for updates of images; the next hour retries it'),
  );
  private readonly stopped = new AbortController();
  private readonly locks = new Locks();
  private hours = 0;

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @MemberNameOf private readonly memberName: MemberName,
    @Inject(ImageDownloads) private readonly downloads: ImageDownloads,
    @Inject(ImageRemoval) private readonly removal: ImageRemoval,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Log private readonly log: Log,
  ) {}

  /** The daemon must listen by then: what is updated may be wanted from it at once. */
  start(): void {
    this.updates.every(HOUR_MS);
    void this.updates.now();
  }

  async stop(): Promise<void> {
    this.stopped.abort();
    await this.updates.stop();
  }

  /** `POST /1.0/images/{fingerprint}/refresh`. That an image has no origin is the operation's failure, not the request's. */
  async refresh(caller: Caller, prefix: string): Promise<Operation> {
    const { fingerprint } = await this.store.read((view) => getImage(view, { project: caller.project }, prefix));
    return this.operations.begin(caller, {
      description: 'Refreshing image',
      project: caller.project,
      resources: {},
      run: async (operation, signal) => {
        try {
          const refreshed = await this.replace(caller, fingerprint, operation, signal);
          operation.updateMetadata({ refreshed });
        } catch (error) {
          throw faultFrom(`Failed to update image "${fingerprint}" in project "${caller.project}"`, error);
        }
      },
    });
  }

  /** All that are due, now. One that fails keeps nobody else waiting; it is told about in the log. */
  async updateAll(hoursRunning: number, signal: AbortSignal): Promise<void> {
    await this.locks.run('all', async () => {
      for (const { project, fingerprint } of await this.store.read((view) => this.due(view, hoursRunning))) {
        if (signal.aborted) return;
        try {
          await this.replace({ project }, fingerprint, undefined, signal);
        } catch (error) {
          this.log.warn({ err: error, project, fingerprint }, `could not update an image: ${messageOf(error)}`);
        }
      }
    });
  }

  private async updateInOperation(hoursRunning: number): Promise<void> {
    if (this.stopped.signal.aborted || this.store.readNow((view) => this.due(view, hoursRunning)).length === 0) return;
    const operation = this.operations.begin(undefined, {
      description: 'Updating images',
      project: '',
      run: () => this.updateAll(hoursRunning, this.stopped.signal),
    });
    await operation.done;
  }

  /** Of several members that have an image, the first that can be reached cares for it. */
  private due(view: View, hoursRunning: number): ImageRecord[] {
    const server = new ServerConfigValues(readServerConfig(view)).int('images.auto_update_interval');
    const reachable = new Set([this.memberName(), ...this.peers.reachable().map((node) => node.name)]);
    return listAutoUpdatedImages(view).filter((image) => {
      const own = getProject(view, image.project).config['images.auto_update_interval'] ?? '';
      const interval = own === '' ? server : Number(own);
      const [first = this.memberName()] = membersOfImage(view, image.fingerprint).filter((name) => reachable.has(name));
      return interval > 0 && hoursRunning % interval === 0 && image.origin !== undefined && first === this.memberName();
    });
  }

  /** @returns False when there is nothing newer. @throws Fault `not-found` for an image without an origin */
  private replace(actor: Actor, fingerprint: string, operation: Operation | undefined, signal: AbortSignal): Promise<boolean> {
    return this.locks.run(`${actor.project} ${fingerprint}`, async () => {
      const old = await this.store.read((view) => findImage(view, actor.project, fingerprint));
      if (old === undefined) return false;
      const { origin } = old;
      if (origin === undefined) throw notFound('Image source not found');
      const { server, protocol, certificate, alias } = origin;
      if (protocol === 'direct') return false;
      const wanted = {
        place: { server, protocol, certificate, secret: '', project: '' },
        name: alias,
        type: old.type,
        public: old.public,
        autoUpdate: true,
        forInstance: false,
      };
      const { image } = await this.downloads.obtain(actor, wanted, operation, signal);
      if (image.fingerprint === fingerprint) return false;
      const before = new Set(this.store.readNow((view) => membersOfImage(view, fingerprint)));
      await this.store.transaction(async (tx) => {
        const [from, to] = [findImage(tx, actor.project, fingerprint), findImage(tx, actor.project, image.fingerprint)];
        if (from === undefined || to === undefined) throw new Fault('conflict', 'The image was deleted during the update');
        await inheritImage(tx, from, to.id);
        await deleteImage(tx, from.id);
        if (operation !== undefined) announce(tx, actor, 'image-refreshed', fingerprint);
        announce(tx, actor, 'image-deleted', fingerprint);
      });
      await this.removal.dropFiles(fingerprint);
      await this.follow(before, image.fingerprint);
      return true;
    });
  }

  /** Members that had the old image get the new one. Who cannot now gets it when it is needed there. */
  private async follow(members: ReadonlySet<string>, fingerprint: string): Promise<void> {
    for (const node of this.peers.reachable().filter((one) => members.has(one.name))) {
      try {
        await this.peers.call(node, 'fetchImage', { fingerprint }, { timeoutMs: FETCH_MS });
      } catch (error) {
        this.log.warn({ err: error, member: node.name, fingerprint }, 'could not copy a refreshed image to a member');
      }
    }
  }
}
