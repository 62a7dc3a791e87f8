import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import { imageFingerprintsOnMember, membersOfImage, recordImageMember } from '@incus/db/repositories/images/images.repository.js';
import { findNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Commit, Store } from '@incus/db/store/store.js';
import type { ImageFiles } from '@incus/drivers/storage/contract/images.js';
import { isWitness, witnessHoldsNo } from '@incus/db/repositories/cluster/witnesses.js';
import { createReadStream, createWriteStream } from '@incus/drivers/host/lanes/streams.js';
import { stat } from '@incus/drivers/host/lanes/files.js';
import { isLaneFault } from '@incus/drivers/host/lanes/lane.js';
import { Loop } from '../../core/loop.js';
import { internalRequest } from '../../core/member/internal-calls.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { Log } from '../../core/log.js';
import { type MemberName, MemberNameOf } from '../../core/member/member-name.js';
import { StoreOf } from '../../core/store.port.js';
import { ImageFileStore } from './image-files.js';
import { UnpackedImages } from '../../storage/core/unpacked-images.port.js';

export const IMAGE_PARTS = ['metadata', 'rootfs'] as const;
export type ImagePart = (typeof IMAGE_PARTS)[number];

/** Silence of the other side for longer ends a download. */
const SILENCE_MS = 30_000;

/**
 * Image files between members: each keeps those of the images that it used or was given.
 *
 * 1. Files that another member sent are what their fingerprint says, or they are thrown away.
 * 2. Files of an image that was deleted, whoever did it, go from here too.
 */
@Injectable()
export class ImageFetcher {
  private unwatch: (() => void) | undefined;
  private readonly removals = new Loop(
    () => this.removeGone(),
    (err) => this.log.error({ err }, 'could not look for deleted images; the next change of an image retries it'),
  );
  private kept: ReadonlySet<string> = new Set();

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Inject(ImageFileStore) private readonly files: ImageFileStore,
    @UnpackedImages private readonly unpacked: UnpackedImages,
    @MemberNameOf private readonly memberName: MemberName,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.kept = this.own();
    const concerns = (commit: Commit): boolean => commit.changes.some(({ table }) => table === 'images' || table === 'images_nodes');
    this.unwatch = this.store.watch((commit) => void (concerns(commit) && void this.removals.now()));
  }

  async stop(): Promise<void> {
    this.unwatch?.();
    await this.removals.stop();
  }

  /** The files on this member, fetched from another one when need be. @throws Fault `unavailable` when nobody can give them. */
  async ensure(fingerprint: string): Promise<ImageFiles> {
    try {
      return await this.files.locate(fingerprint);
    } catch (error) {
      if (isLaneFault(error) || this.peers.others().length === 0) throw error;
    }
    const member = this.store.readNow((view) => findNode(view, this.memberName()));
    if (member !== undefined && isWitness(member)) throw witnessHoldsNo(member.name, 'images');
    return this.files.exclusive(fingerprint, async () => {
      const placed = await this.files.locate(fingerprint).catch((error: unknown) => {
        if (isLaneFault(error)) throw error;
        return undefined;
      });
      return placed ?? this.fromOthers(fingerprint);
    });
  }

  /** As {@link ensure}, and records the files for every project that has the image: they may be here for a different project. */
  async keep(fingerprint: string): Promise<void> {
    await this.ensure(fingerprint);
    await this.files.exclusive(fingerprint, async () => {
      // A deletion may have removed them since.
      await this.files.locate(fingerprint);
      await this.store.transaction(async (tx) => recordImageMember(tx, fingerprint, this.memberName()));
    });
  }

  /** For damaged files. They stay until a good copy has arrived. @throws Fault `unavailable` when nobody can give them. */
  replace(fingerprint: string): Promise<ImageFiles> {
    return this.files.exclusive(fingerprint, () => this.fromOthers(fingerprint));
  }

  private async fromOthers(fingerprint: string): Promise<ImageFiles> {
    const names = new Set(this.store.readNow((view) => membersOfImage(view, fingerprint)));
    const problems: string[] = [];
    for (const node of this.peers.reachable().filter((one) => names.has(one.name))) {
      try {
        await this.files.inBuildFolder((folder) => this.fetch(node, fingerprint, folder));
        await this.store.transaction(async (tx) => recordImageMember(tx, fingerprint, this.memberName()));
        this.log.info({ fingerprint, from: node.name }, 'copied an image from another member');
        return await this.files.locate(fingerprint);
      } catch (error) {
        if (isLaneFault(error)) throw error;
        problems.push(`${node.name}: ${messageOf(error)}`);
      }
    }
    throw new Fault('unavailable', 'Image not available on any online member', { fingerprint, problems });
  }

  private async fetch(node: Parameters<Peers['clientOf']>[0], fingerprint: string, folder: string): Promise<void> {
    const client = this.peers.clientOf(node);
    const hash = createHash('sha256');
    const paths: string[] = [];
    for (const part of IMAGE_PARTS) {
      const response = await client.stream({ ...internalRequest('imagePart', { fingerprint, part }), timeoutMs: SILENCE_MS });
      if (response.statusCode === 204) {
        response.resume();
        continue;
      }
      const target = join(folder, part);
      await pipeline(response, createWriteStream(target, { mode: 0o600 }));
      const { size } = await stat(target);
      if (String(size) !== response.headers['content-length']) throw new Fault('unavailable', 'The member sent an incomplete image');
      for await (const chunk of createReadStream(target)) hash.update(chunk as Buffer);
      paths.push(target);
    }
    const [metadataPath, rootfsPath] = paths;
    if (metadataPath === undefined || hash.digest('hex') !== fingerprint)
      throw new Fault('unavailable', 'The received image does not match its fingerprint');
    await this.files.place(fingerprint, { metadataPath, rootfsPath });
  }

  /** Resolves when the files of an image that was deleted are gone from here. */
  async reconcile(fingerprint: string): Promise<void> {
    // This member may not have heard of it yet.
    await this.store.read(() => undefined);
    await this.removals.now();
    await this.remove(fingerprint);
  }

  private own(): ReadonlySet<string> {
    return this.store.readNow((view) => new Set(imageFingerprintsOnMember(view, this.memberName())));
  }

  private async removeGone(): Promise<void> {
    // While this server joins a cluster, the database may not know it yet. Its images stay.
    if (!this.store.readNow((view) => findNode(view, this.memberName()) !== undefined)) return;
    const own = this.own();
    const gone = [...this.kept].filter((fingerprint) => !own.has(fingerprint));
    this.kept = own;
    for (const fingerprint of gone) await this.remove(fingerprint);
  }

  private async remove(fingerprint: string): Promise<void> {
    try {
      await this.files.exclusive(fingerprint, async () => {
        // It may be back by now.
        if (this.own().has(fingerprint)) return;
        await this.unpacked.remove(fingerprint);
        await this.files.remove(fingerprint);
      });
    } catch (error) {
      this.log.error({ err: error, fingerprint }, 'could not delete the files of an image; the next start retries it');
    }
  }
}
