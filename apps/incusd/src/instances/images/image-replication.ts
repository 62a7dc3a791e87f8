import { Injectable } from '@nestjs/common';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { listImageFingerprints, membersOfImage } from '@incus/db/repositories/images/images.repository.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import { Loop } from '../../core/loop.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';

const HOUR_MS = 3600 * 1000;
/** A member that has just come, or come back, may not be ready for images at once. */
const AGAIN_MS = 1000;
const ATTEMPTS_MAX = 30;
/** A large image takes its time on the way from one member to another. */
const FETCH_MS = 30 * 60_000;

/**
 * As many members have each image's files as `cluster.images_minimal_replica` says (-1: all), as far as there are members.
 * Who is away gets them when somebody looks next: a change in the cluster, or the hour.
 */
@Injectable()
export class ImageReplication {
  private readonly passes = new Loop(
    () => this.pass(),
    (err) => this.log.error({ err }, 'could not copy images to other members'),
  );
  private unwatch: (() => void) | undefined;
  private retries = 0;

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.passes.every(HOUR_MS);
    this.unwatch = this.store.watch((commit) => {
      if (!commit.changes.some(({ table }) => table === 'nodes' || table === 'config')) return;
      this.retries = 0;
      void this.passes.now();
    });
  }

  async stop(): Promise<void> {
    this.unwatch?.();
    await this.passes.stop();
  }

  /** Resolves when enough members have the image, or those that are missing cannot get it now. */
  async spread(fingerprint: string): Promise<boolean> {
    if (!this.thisMember.isClustered) return true;
    const { wanted, have } = this.store.readNow((view) => ({
      wanted: new ServerConfigValues(readServerConfig(view)).int('cluster.images_minimal_replica'),
      have: new Set(membersOfImage(view, fingerprint)),
    }));
    if (have.size === 0) return true;
    const others = this.peers.others().filter((node) => !have.has(node.name) && !isWitness(node));
    let missing = wanted < 0 ? others.length : Math.min(wanted - have.size, others.length);
    for (const node of others.filter((one) => this.peers.isReachable(one))) {
      if (missing <= 0) break;
      try {
        await this.peers.call(node, 'fetchImage', { fingerprint }, { timeoutMs: FETCH_MS });
        missing--;
      } catch (error) {
        this.log.warn({ err: error, member: node.name, fingerprint }, 'could not copy an image to a member');
      }
    }
    return missing <= 0;
  }

  /** The leader looks: one is enough. */
  private async pass(): Promise<void> {
    if (!this.thisMember.isClustered || this.store.log.status().role !== 'leader') return;
    let isComplete = false;
    try {
      isComplete = await this.look();
    } finally {
      this.retries = isComplete || this.retries >= ATTEMPTS_MAX ? 0 : this.retries + 1;
      if (this.retries > 0) this.passes.after(AGAIN_MS);
    }
  }

  private async look(): Promise<boolean> {
    const images = this.store.readNow((view) => listImageFingerprints(view, { project: undefined }));
    let isComplete = true;
    for (const fingerprint of new Set(images.map((image) => image.fingerprint))) {
      if (this.passes.isStopped) return true;
      isComplete = (await this.spread(fingerprint)) && isComplete;
    }
    return isComplete;
  }
}
