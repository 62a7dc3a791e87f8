import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { findNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Commit, Store } from '@incus/db/store/store.js';
import type { Handover, Receipt } from '@incus/drivers/storage/contract/handover.js';
import type { InstancePlan } from '@incus/scheduler/evacuation.js';
import { clock } from '../../core/clock.js';
import { SpecBuilder } from '../../instances/spec/spec-builder.js';
import { Log } from '../../core/log.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../core/store.port.js';
import { isHandover } from './plan-lanes.js';

/** A move that has not come by then has probably failed. */
const PREPARED_MS = 120_000;
const RELEASE_MS = 3_000;

interface Prepared {
  readonly handover: Handover;
  readonly timer: NodeJS.Timeout;
  /** At the source, after the move. */
  released?: Promise<Receipt | undefined>;
}

/**
 * Shortens the downtime of an instance on a shared pool: both members prepare its move while the guest shuts down. The move does not depend
 * on any of this. Its rows and the pool's locks decide who has the volume.
 */
@Injectable()
export class Handovers {
  /** By instance ID. */
  private readonly prepared = new Map<number, Prepared>();
  private unwatch: (() => void) | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Log private readonly log: Log,
  ) {}

  /** Before `SharedInstances`, so that a change cancels a preparation before it could be used. */
  start(): void {
    this.unwatch = this.store.watch((commit) => this.heard(commit), { onGap: () => this.cancelAll() });
  }

  stop(): void {
    this.unwatch?.();
    this.cancelAll();
  }

  /** Tells the source and the target of a plan, and waits for neither. */
  announce(plan: InstancePlan): void {
    const [{ id, location }, [stop, move]] = [plan.instance, plan.steps];
    if (!isHandover(plan) || stop?.kind !== 'stop' || move?.kind !== 'move') return;
    for (const name of [location, move.to])
      void this.attempt(id, async () => {
        const node = this.store.readNow((view) => findNode(view, name));
        if (node?.id === this.thisMember.id) await this.prepare(id);
        else if (node !== undefined) await this.peers.call(node, 'prepareHandover', { instance: id });
      });
  }

  async prepare(id: number): Promise<void> {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    this.cancel(id);
    const handover = instance && (await this.volumes.prepareHandover(this.specs.volumeOf(instance)));
    if (handover === undefined) return;
    this.cancel(id);
    this.prepared.set(id, { handover, timer: clock.after(PREPARED_MS, () => this.cancel(id)) });
  }

  /** At the target. It first waits for the source to let go, because each attempt to take a lock starts a program. */
  async arrive(id: number, formerMember: number, takeOver: () => Promise<void>): Promise<void> {
    const [source, prepared] = [this.peers.find(formerMember), this.prepared.get(id)];
    if (prepared !== undefined && source !== undefined && this.peers.isReachable(source))
      await this.attempt(id, async () => {
        const { receipt } = await this.peers.call(source, 'awaitRelease', { instance: id }, { timeoutMs: RELEASE_MS });
        if (receipt !== undefined && this.prepared.get(id) === prepared) prepared.handover.accept(receipt);
      });
    await takeOver().finally(() => this.cancel(id));
  }

  /** At the source, when the row has moved. Only its own move gives a receipt: healing can come in the middle of any change. */
  async leave(id: number, isOwnMove: boolean, release: () => Promise<void>): Promise<void> {
    const prepared = isOwnMove ? this.prepared.get(id) : undefined;
    if (prepared === undefined) {
      this.cancel(id);
      return release();
    }
    const receipt = this.attempt(id, () => prepared.handover.receipt());
    prepared.released = receipt.then(release).then(() => receipt);
    await prepared.released;
  }

  /** Resolves when this member has tried to release the volume of an instance that has left it. A receipt is given once. */
  async awaitRelease(id: number): Promise<Receipt | undefined> {
    await this.store.caughtUp(RELEASE_MS);
    const released = this.prepared.get(id)?.released;
    this.cancel(id);
    return released;
  }

  /** A preparation is for one move. A third member may fence the source, and an older Ceph client may not know of that. */
  private heard({ changes }: Commit): void {
    if (this.prepared.size === 0) return;
    for (const { table, before, after } of changes) {
      if (table !== 'instances' || before === undefined) continue;
      const id = Number(before['id']);
      const isKept = (column: string): boolean => before[column] === after?.[column];
      const isThatMove =
        [before['node_id'], after?.['node_id']].includes(this.thisMember.id) && this.prepared.get(id)?.released === undefined;
      if (!isKept('name') || !isKept('project_id') || !(isKept('node_id') || isThatMove)) this.cancel(id);
    }
  }

  private cancel(id: number): void {
    const prepared = this.prepared.get(id);
    this.prepared.delete(id);
    clearTimeout(prepared?.timer);
    prepared?.handover.end();
  }

  private cancelAll(): void {
    for (const id of this.prepared.keys()) this.cancel(id);
  }

  private async attempt<T>(instance: number, work: () => Promise<T>): Promise<T | undefined> {
    try {
      return await work();
    } catch (error) {
      this.log.info({ instance, reason: messageOf(error) }, 'could not prepare a move; it continues without that');
      return undefined;
    }
  }
}
