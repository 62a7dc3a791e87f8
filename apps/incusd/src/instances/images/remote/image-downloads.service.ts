import { unescape } from 'node:querystring';
import { Inject, Injectable } from '@nestjs/common';
import { NO_ROOM } from '@incus/api/projects/project-limits.js';
import { unverifiedDownloadsAllowed } from '@incus/api/projects/project-restrictions.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { conflict, Fault, invalid } from '@incus/base/fault.js';
import { Locks, type LockWait } from '@incus/base/locks.js';
import { architectureId, architectureOfNode, supportedArchitectures } from '@incus/api/values/architecture.js';
import type { RemoteImageInfo } from '@incus/api/images/image.schema.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { isUnsetTimestamp } from '@incus/api/values/time.js';
import {
  cachedImage,
  findImage,
  findImagesAnywhere,
  getImage,
  type ImageRecord,
  insertImage,
  redescribeImage,
  updateImageOrigin,
  type ImageOrigin,
} from '@incus/db/repositories/images/images.repository.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { ReceivedImage } from '@incus/drivers/image/packing/image-upload.js';
import { requireImageServer } from '../../../core/config/outgoing-calls.js';
import { lockWait } from '../../../core/changes/lock-wait.js';
import { clock } from '../../../core/clock.js';
import type { Operation } from '../../../core/operations/operation.js';
import { type MemberName, MemberNameOf } from '../../../core/member/member-name.js';
import { StoreOf } from '../../../core/store.port.js';
import { ImageFetcher } from '../image-fetcher.js';
import { ImageFileStore } from '../image-files.js';
import { ImageIntake, type IncomingImage } from '../image-intake.js';
import { describeImage, describeImageOrDisk } from '../received-image.js';
import { type Actor, announce } from '../image-events.js';
import { downloadProgress } from './download-progress.js';
import { isSameOrigin, originOf, serverOf, sharedBytes, sourceAt } from './image-origins.js';
import type { RemotePlace, RemoteServer } from './remote-server.js';
import { strangerClient } from './incus-server.js';
import { findSourceProject, mayLackProject } from './unrecorded-project.js';
import { RemoteServers } from './remote-servers.js';
import { convertedImage, isConverted, mayDiffer, sourceDigestOf } from './converted-images.js';

export interface WantedImage {
  readonly place: RemotePlace;
  /** Alias or fingerprint, which may be shortened; of a direct image its hash. */
  readonly name: string;
  /** For a foreign disk at a URL. Default: that of this server. */
  readonly architecture?: string | undefined;
  /** container or virtual-machine; empty: any. */
  readonly type: string;
  readonly public: boolean;
  /** Kept up to date, if it has an alias to be kept up to date by. */
  readonly autoUpdate: boolean;
  /** For an instance, not because somebody wants the image. */
  readonly forInstance: boolean;
  /** Takes what the server has now, even if an earlier version is cached. */
  readonly isNewest?: boolean | undefined;
  /** A refresh of a cached image. The new version stays a cached image too. */
  readonly isCacheUpdate?: boolean;
  /** The project that a new cached image counts for, beside the one that has it. */
  readonly chargedTo?: string | undefined;
}

export interface DownloadedImage {
  readonly image: ImageRecord;
  /** The project did not have it before. */
  readonly isNew: boolean;
}

/**
 * Images from other servers.
 *
 * 1. What becomes an image here is what its fingerprint says: the hash of what came is compared before anything is kept.
 *    An OCI image is offered under a different name, and gets the hash of its files as its fingerprint.
 * 2. A server's word that it has some image gives nobody the files of a project that is none of theirs: they are
 *    fetched again.
 * 3. Projects share files and nothing else. Aliases, origins and descriptions come from the project's own records or from the server
 *    that it names.
 * 4. Requests of one project for one image of one server share a download. Other projects do not wait for it.
 */
@Injectable()
export class ImageDownloads {
  private readonly locks = new Locks();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(RemoteServers) private readonly servers: RemoteServers,
    @Inject(ImageFileStore) private readonly files: ImageFileStore,
    @Inject(ImageFetcher) private readonly fetcher: ImageFetcher,
    @Inject(ImageIntake) private readonly intake: ImageIntake,
    @MemberNameOf private readonly memberName: MemberName,
  ) {}

  /** Finds and records the server's project where an earlier release has left it out. */
  async completeOrigin({ project }: Actor, image: ImageRecord, signal: AbortSignal): Promise<ImageOrigin | undefined> {
    const { origin } = image;
    if (origin === undefined || !this.store.readNow((view) => mayLackProject(view, image))) return origin;
    const client = strangerClient(this.servers.web(project, origin.server, origin.certificate), origin.server, '');
    const found = await this.servers.lookUp(project, signal, () => findSourceProject(client, image, origin.alias, signal));
    const complete = { ...origin, server: serverOf({ ...origin, secret: '', project: found }) };
    if (complete.server !== origin.server) await this.store.transaction(async (tx) => updateImageOrigin(tx, image.id, complete));
    return complete;
  }

  /** The image in the actor's project, downloaded if it is not there yet. @throws Fault */
  async obtain(actor: Actor, wanted: WantedImage, operation: Operation | undefined, signal: AbortSignal): Promise<DownloadedImage> {
    // The update of a cached image has no caller. The project whose launch named the server must still be allowed to reach it.
    const asking = (wanted.isCacheUpdate === true ? wanted.chargedTo : undefined) ?? actor.project;
    if (asking !== actor.project) this.store.readNow((view) => requireImageServer(view, actor.project, wanted.place.server));
    const server = this.servers.at(asking, wanted.place);
    // Registries limit the number of requests, and a launch should not depend on them.
    const early = wanted.place.protocol === 'oci' ? await this.cached(actor, wanted) : undefined;
    if (early !== undefined) return early;
    const info = wanted.place.protocol === 'direct' ? undefined : await server.find(wanted.name, wanted.type, signal);
    const offered = info?.fingerprint ?? wanted.name;
    if (!isFingerprint(offered)) throw invalid('The fingerprint of the image is not a SHA-256 hash');
    if (wanted.place.protocol !== 'oci' && isFingerprint(wanted.name) && offered !== wanted.name) throw mismatch(offered, wanted.name);
    const cached = await this.cached(actor, wanted);
    if (cached !== undefined) return cached;
    const wasCancellable = operation?.mayCancel === true;
    const take = async (): Promise<DownloadedImage> => {
      operation?.allowCancel(wasCancellable);
      signal.throwIfAborted();
      const converted = isConverted(info)
        ? await this.store.read((view) => convertedImage(view, actor.project, wanted, offered))
        : undefined;
      if (converted !== undefined) return { image: await this.withLogin(converted, wanted.place), isNew: false };
      const image = wanted.place.protocol === 'oci' ? undefined : await this.withoutDownload(actor, wanted, offered, info);
      return image ?? this.download(actor, wanted, { server, info, fingerprint: offered }, operation, signal);
    };
    const key = JSON.stringify([actor.project, serverOf(wanted.place), offered]);
    const wait: LockWait = (giveUp) => {
      operation?.allowCancel(true);
      return lockWait({ signal }, () => undefined)(giveUp);
    };
    return this.locks.run(key, take, wait).finally(() => operation?.allowCancel(wasCancellable));
  }

  /** Stores the credentials that the registry has just accepted, for later updates. */
  private async withLogin(image: ImageRecord, place: RemotePlace): Promise<ImageRecord> {
    const { origin, project, fingerprint } = image;
    if (place.protocol !== 'oci' || (origin?.server === place.server && origin.certificate === place.certificate)) return image;
    return this.store.transaction(async (tx) => {
      updateImageOrigin(tx, getImage(tx, { project }, fingerprint).id, place);
      return getImage(tx, { project }, fingerprint);
    });
  }

  /** The OCI image that {@link obtain} would take without asking its registry. */
  async cached(actor: Actor, wanted: WantedImage): Promise<DownloadedImage | undefined> {
    const image = wanted.isNewest === true ? undefined : await this.store.read((view) => preferred(view, actor.project, wanted));
    return image && { image, isNew: false };
  }

  /** Downloads a URL without a known hash, so `wanted.name` is empty. @throws Fault */
  async obtainUnverified(actor: Actor, wanted: WantedImage, operation: Operation, signal: AbortSignal): Promise<DownloadedImage> {
    if (!unverifiedDownloadsAllowed((await this.store.read((view) => getProject(view, actor.project))).config))
      throw new Fault(
        'forbidden',
        'This project downloads disks only from the servers in restricted.images.servers. Upload the file instead',
      );
    const server = this.servers.at(actor.project, wanted.place);
    return this.download(actor, wanted, { server, info: undefined, fingerprint: '' }, operation, signal);
  }

  private async withoutDownload(
    actor: Actor,
    wanted: WantedImage,
    fingerprint: string,
    info: RemoteImageInfo | undefined,
  ): Promise<DownloadedImage | undefined> {
    const here = await this.store.read((view) => findImage(view, actor.project, fingerprint));
    if (here !== undefined) return { image: await this.asOffered(actor, wanted, here, info && descriptionOf(info)), isNew: false };
    if (info === undefined) return undefined;
    const described = { ...descriptionOf(info), fingerprint };
    const sizeBytes = await this.store.read((view) => sharedBytes(view, actor, described, originOf(wanted, fingerprint)));
    return sizeBytes === undefined ? undefined : this.adopt(actor, wanted, { ...described, sizeBytes });
  }

  /**
   * A launch from a different server may have cached the same files, also a launch of a project that shares these images. That server
   * must not describe this instance, and must not update an image that somebody asks for.
   */
  private async asOffered(actor: Actor, wanted: WantedImage, here: ImageRecord, offered: Description | undefined): Promise<ImageRecord> {
    const origin = originOf(wanted, here.fingerprint);
    if (!here.cached || wanted.isCacheUpdate === true || isSameOrigin(here.origin, origin)) return here;
    if (wanted.forInstance) return { ...here, ...offered };
    return this.store.transaction(async (tx) => {
      const current = (): ImageRecord => getImage(tx, { project: actor.project }, here.fingerprint);
      await redescribeImage(tx, current().id, { ...here, ...offered, origin, autoUpdate: origin !== undefined && wanted.autoUpdate });
      return current();
    });
  }

  /** Another project has the files. */
  private async adopt(
    actor: Actor,
    wanted: WantedImage,
    offered: Description & Pick<ImageRecord, 'fingerprint' | 'sizeBytes'>,
  ): Promise<DownloadedImage> {
    const { fingerprint } = offered;
    const origin = originOf(wanted, fingerprint);
    await this.fetcher.ensure(fingerprint);
    const uploadedAt = clock.timestamp();
    const image = await this.files.exclusive(fingerprint, () =>
      this.store.transaction(async (tx) => {
        const here = findImage(tx, actor.project, fingerprint);
        if (here !== undefined) return here;
        // Gone meanwhile, and the files with it.
        if (findImagesAnywhere(tx, fingerprint).length === 0) throw conflict('The image was deleted during the copy');
        await insertImage(tx, {
          ...offered,
          project: actor.project,
          member: this.memberName(),
          uploadedAt,
          public: wanted.public,
          autoUpdate: origin !== undefined && wanted.autoUpdate,
          profiles: undefined,
          origin,
          cached: wanted.forInstance,
          chargedTo: wanted.chargedTo,
          lastUsedAt: wanted.forInstance ? uploadedAt : undefined,
        });
        announce(tx, actor, 'image-created', fingerprint, { type: offered.type });
        return getImage(tx, { project: actor.project }, fingerprint);
      }),
    );
    return { image, isNew: true };
  }

  private async download(
    actor: Actor,
    wanted: WantedImage,
    from: { readonly server: RemoteServer; readonly info: RemoteImageInfo | undefined; readonly fingerprint: string },
    operation: Operation | undefined,
    signal: AbortSignal,
  ): Promise<DownloadedImage> {
    const { server, info, fingerprint: expected } = from;
    const origin = originOf(wanted, expected);
    // A foreign disk gets a different one.
    let fingerprint = expected;
    const room = this.intake.claim({ project: wanted.chargedTo ?? actor.project });
    const receive = async (): Promise<ReceivedImage> => {
      const { bytesLeft = Infinity } = room;
      if (info !== undefined && info.size > bytesLeft)
        throw new Fault(
          'forbidden',
          `Remote image with size ${info.size} exceeds allowed bugdget of ${bytesLeft}, which limits.disk leaves`,
          NO_ROOM,
        );
      operation?.allowCancel(true);
      return server.receive(expected, { stagingFolder: this.files.folder, onProgress: downloadProgress(operation), signal, room });
    };
    const received = await this.files.use(receive).catch((error: unknown) => {
      room.release();
      throw error;
    });
    try {
      operation?.allowCancel(false);
      signal.throwIfAborted();
      const differs = expected !== '' && received.fingerprint !== expected;
      if (differs && !(await mayDiffer(wanted.place, info, received, signal))) throw mismatch(received.fingerprint, expected);
      const options = { filename: fileNameOf(wanted.place.server), architecture: wanted.architecture ?? '', room };
      const described =
        info === undefined
          ? { filename: '', ...(await this.files.use(() => describeImageOrDisk(received, options, operation, signal))) }
          : wanted.place.protocol === 'oci'
            ? { filename: '', ...(await describeImage(received, signal)) }
            : { ...describedBy(info, received), fingerprint: received.fingerprint, sizeBytes: received.sizeBytes, files: received };
      ({ fingerprint } = described);
      const lastUsedAt = wanted.forInstance ? clock.timestamp() : undefined;
      const image: IncomingImage = {
        ...described,
        public: wanted.public,
        autoUpdate: origin !== undefined && wanted.autoUpdate,
        profiles: undefined,
        // An OCI image of a stock server that follows no alias: only its origin lets the next request find it here.
        origin: origin ?? (differs ? sourceAt({ ...wanted.place, protocol: 'incus' }, expected) : undefined),
        cached: wanted.forInstance,
        chargedTo: wanted.chargedTo,
        lastUsedAt,
        aliases: [],
        claim: room,
        duplicateText: 'Image with same fingerprint already exists',
      };
      await this.intake.add(actor, image, undefined, signal);
    } catch (error) {
      // Somebody uploaded the very image meanwhile.
      const isThere = error instanceof Fault && error.kind === 'conflict' && (await this.isHere(actor, fingerprint));
      if (!isThere) throw error;
    } finally {
      await this.files.removeBuildFolder(received.folder).finally(() => room.release());
    }
    return { image: await this.store.read((view) => getImage(view, { project: actor.project }, fingerprint)), isNew: true };
  }

  private isHere(actor: Actor, fingerprint: string): Promise<boolean> {
    return this.store.read((view) => findImage(view, actor.project, fingerprint) !== undefined);
  }
}

const isFingerprint = (text: string): boolean => /^[0-9a-f]{64}$/.test(text);

const mismatch = (got: string, expected: string): Fault => invalid(`Image fingerprint doesn't match. Got ${got} expected ${expected}`);

/** An image that the project has from there and keeps up to date will do for an instance: it need not be the very newest. */
function preferred(view: View, project: string, wanted: WantedImage): ImageRecord | undefined {
  const origin = sourceAt(wanted.place, wanted.name);
  const interval = new ServerConfigValues(readServerConfig(view)).int('images.auto_update_interval');
  if (!wanted.forInstance || interval <= 0 || origin === undefined) return undefined;
  return supportedArchitectures(architectureOfNode(process.arch))
    .map((name) => cachedImage(view, project, origin, { type: wanted.type, architecture: architectureId(name) }))
    .find((image) => image !== undefined);
}

type Description = Pick<IncomingImage, 'filename' | 'architecture' | 'type' | 'createdAt' | 'expiresAt' | 'properties'>;

const descriptionOf = (info: RemoteImageInfo): Description => ({
  filename: info.filename,
  architecture: architectureId(info.architecture),
  type: info.type === 'virtual-machine' ? info.type : 'container',
  createdAt: isUnsetTimestamp(info.created_at) ? undefined : info.created_at,
  expiresAt: isUnsetTimestamp(info.expires_at) ? undefined : info.expires_at,
  properties: info.properties,
});

function describedBy(info: RemoteImageInfo, received: ReceivedImage): Description {
  const stated = descriptionOf(info);
  const isDisk = received.rootfsPart === 'rootfs.img';
  if (received.rootfsPart !== undefined && isDisk !== (stated.type === 'virtual-machine')) throw invalid('Invalid instance type');
  if (received.fingerprint === info.fingerprint) return stated;
  return { ...stated, properties: { ...stated.properties, ...sourceDigestOf(info.fingerprint) } };
}

/** The last part of the path of a URL. */
const fileNameOf = (url: string): string => unescape(url.split(/[?#]/, 1)[0]?.split('/').pop() ?? '');
