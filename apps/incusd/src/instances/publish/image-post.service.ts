import { Inject, Injectable } from '@nestjs/common';
import { invalid, notFound } from '@incus/base/fault.js';
import type { ImagesPost, ImagesPostSource } from '@incus/api/images/image.js';
import { splitSnapshotName } from '@incus/api/values/names.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import {
  findImage,
  findImagesAnywhere,
  getImage,
  type ImageRecord,
  insertImage,
  updateImage,
} from '@incus/db/repositories/images.repository.js';
import { ownerOfInstance } from '@incus/db/repositories/nodes.repository.js';
import { getProject } from '@incus/db/repositories/projects.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import type { Caller } from '../../access/caller.js';
import { sees } from '../../access/rights.js';
import { demandInstanceFiles } from '../../access/referenced-objects.js';
import { type Peers, PeersOf } from '../../member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import type { Operation } from '../../operations/operation.js';
import { OperationsService } from '../../operations/operations.service.js';
import { type MemberName, MemberNameOf } from '../../member/member-name.js';
import { StoreOf } from '../../store.port.js';
import { ImageFileStore } from '../../images/image-files.js';
import { addAliases } from '../../images/image-intake.js';
import { ImagePublishService } from './image-publish.service.js';
import { ImageTokens } from '../../images/image-tokens.js';
import { announce } from '../../images/image-events.js';
import { ImageDownloads, type WantedImage } from '../../images/remote/image-downloads.service.js';
import { ImageLocations } from '../../images/remote/image-locations.js';

const OF_INSTANCES: readonly string[] = ['container', 'instance', 'virtual-machine', 'snapshot'];

/** `POST /1.0/images` with a JSON body: every way to get an image that is not an upload. */
@Injectable()
export class ImagePostService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ImageFileStore) private readonly files: ImageFileStore,
    @Inject(ImageTokens) private readonly tokens: ImageTokens,
    @Inject(ImageDownloads) private readonly downloads: ImageDownloads,
    @Inject(ImageLocations) private readonly locations: ImageLocations,
    @Inject(ImagePublishService) private readonly publishing: ImagePublishService,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @MemberNameOf private readonly memberName: MemberName,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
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

  /** An instance is published on the member that has it. @returns That member's operation; undefined if it is this member. */
  async forward(caller: Caller, post: ImagesPost): Promise<OperationRecord | undefined> {
    const { type = '', name = '', mode = '' } = post.source ?? {};
    if (!OF_INSTANCES.includes(type) || name === '' || mode === 'push' || caller.identity.kind === 'member') return undefined;
    const owner = await this.store.read((view) => ownerOfInstance(view, caller.project, splitSnapshotName(name).parent));
    if (owner === undefined || owner.id === this.thisMember.id) return undefined;
    const path = `/1.0/images?project=${encodeURIComponent(caller.project)}`;
    return this.peers.ask<OperationRecord>(owner, { method: 'POST', path, body: post }, caller);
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
        return (operation, signal) => this.publishing.publish(caller, post, source, operation, signal);
      case 'image':
        if (source.server === '') return (operation) => this.copy(caller, post, source, operation);
        return (operation, signal) => this.download(caller, post, source, operation, signal);
      case 'url':
        return (operation, signal) => this.fetch(caller, post, source, operation, signal);
      default:
        throw invalid('Invalid images JSON');
    }
  }

  private async download(
    caller: Caller,
    post: ImagesPost,
    source: ImagesPostSource,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    const name = source.fingerprint === '' ? source.alias : source.fingerprint;
    if (name === '') throw invalid('must specify one of alias or fingerprint for init from image');
    const { server, protocol, certificate, secret, project } = source;
    const wanted = { ...wishOf(post), name, type: source.image_type, place: { server, protocol, certificate, secret, project } };
    const { image, isNew } = await this.downloads.obtain(caller, wanted, operation, signal);
    await this.finish(caller, post, { image, isNew, profiles: post.profiles ?? ['default'] }, operation);
  }

  /** The URL of an image or a disk, or a URL whose response headers give the image's location and hash. */
  private async fetch(
    caller: Caller,
    post: ImagesPost,
    { url, fingerprint }: ImagesPostSource,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    if (url === '') throw invalid('Missing URL');
    const place = await this.locations.resolve(caller.project, url, signal);
    const wanted = { ...wishOf(post), ...place, name: place.name || fingerprint, type: '', architecture: post.properties['architecture'] };
    const { image, isNew } = await (wanted.name === ''
      ? this.downloads.obtainUnverified(caller, wanted, operation, signal)
      : this.downloads.obtain(caller, wanted, operation, signal));
    await this.finish(caller, post, { image, isNew, profiles: undefined }, operation);
  }

  /** Values in the request override those of the image. */
  private async finish(
    caller: Caller,
    post: ImagesPost,
    got: { readonly image: ImageRecord; readonly isNew: boolean; readonly profiles: readonly string[] | undefined },
    operation: Operation,
  ): Promise<void> {
    const { fingerprint, sizeBytes } = got.image;
    operation.updateMetadata({ fingerprint, size: String(sizeBytes) });
    await this.store.transaction(async (tx) => {
      const image = getImage(tx, { project: caller.project }, fingerprint);
      await updateImage(tx, caller.project, image.id, {
        public: post.public,
        autoUpdate: post.auto_update,
        expiresAt: image.expiresAt,
        filename: post.filename,
        properties: { ...image.properties, ...post.properties },
        profiles: got.profiles,
      });
      await addAliases(tx, caller, image, post.aliases ?? []);
      if (!got.isNew) announce(tx, caller, 'image-created', fingerprint, { type: image.type });
    });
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

  /** Copies an image of this server into another project, or updates it in its own. */
  private async copy(caller: Caller, post: ImagesPost, source: ImagesPostSource, operation: Operation): Promise<void> {
    const wanted = source.fingerprint === '' ? source.alias : source.fingerprint;
    if (wanted === '') throw invalid('must specify one of alias or fingerprint for init from image');
    const { fingerprint } = await this.store.read((view) => sourceOf(view, caller, wanted));
    const image = await this.files.exclusive(fingerprint, () =>
      this.store.transaction((tx) => this.copyInto(tx, caller, post, fingerprint)),
    );
    operation.updateMetadata({ fingerprint, size: String(image.sizeBytes) });
  }

  private async copyInto(tx: Tx, caller: Caller, post: ImagesPost, fingerprint: string): Promise<ImageRecord> {
    const own = findImage(tx, caller.project, fingerprint);
    const image = own ?? sourceOf(tx, caller, fingerprint);
    const content = {
      public: post.public,
      autoUpdate: post.auto_update,
      expiresAt: image.expiresAt,
      filename: post.filename === '' ? image.filename : post.filename,
      properties: { ...image.properties, ...post.properties },
      profiles: post.profiles ?? ['default'],
    };
    if (own !== undefined) {
      await updateImage(tx, caller.project, own.id, content);
      announce(tx, caller, 'image-updated', fingerprint);
    } else {
      const { sizeBytes, architecture, type, createdAt } = image;
      const uploadedAt = new Date().toISOString();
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

const wishOf = (post: ImagesPost): Pick<WantedImage, 'public' | 'autoUpdate' | 'forInstance'> => ({
  public: post.public,
  autoUpdate: post.auto_update,
  forInstance: false,
});

/** The image must be public or in a project that the caller can see: a fingerprint is not a secret, but the content may be. */
function sourceOf(view: View, caller: Caller, prefix: string): ImageRecord {
  const image = findImagesAnywhere(view, prefix).find(
    (candidate) =>
      candidate.public || candidate.project === caller.project || sees(caller, 'image', candidate.project, candidate.fingerprint),
  );
  if (image === undefined) throw notFound('Image not found');
  return image;
}
