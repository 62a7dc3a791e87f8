import { Inject, Injectable } from '@nestjs/common';
import type { Commit, Store } from '@incus/db/store/store.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { everyRound } from '../../core/member/rounds.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { LISTENER_TABLES, listeningMeshes, meshListeners } from '../listeners/mesh-targets.js';
import { NetworksReconciler } from '../reconcile/networks.reconciler.js';

const ROUND_MS = 250;

/** Applies the networks again when a target of a forward or load balancer has moved, or a backend's status has changed. */
@Injectable()
export class MeshTargetsReconciler {
  private readonly passes = new Loop(
    () => this.pass(),
    (err) => this.log.error({ err }, 'could not apply the targets of forwards and load balancers'),
  );
  /** The IDs of the networks with listeners. Undefined after a change of them. */
  private networks: readonly number[] | undefined;
  private applied = '[]';
  private reachable = '';
  private ends: (() => void)[] = [];

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(NetworksReconciler) private readonly reconciler: NetworksReconciler,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.ends = [
      this.store.watch((commit) => this.hear(commit), { onGap: () => this.readAgain() }),
      everyRound(this.store, ROUND_MS, () => this.followMembers()),
    ];
    this.readAgain();
  }

  stop(): Promise<void> {
    for (const end of this.ends) end();
    return this.passes.stop();
  }

  private hear({ changes }: Commit): void {
    if (changes.some(({ table }) => LISTENER_TABLES.includes(table))) this.readAgain();
    else if (this.networks?.length !== 0 && changes.some(({ table }) => table === 'mesh_ports' || table === 'mesh_backends'))
      void this.passes.now();
  }

  private readAgain(): void {
    this.networks = undefined;
    void this.passes.now();
  }

  private followMembers(): void {
    if (this.networks?.length === 0) return;
    const reachable = String(this.peers.others().flatMap((node) => (this.peers.isHostUp(node) ? [node.id] : [])));
    if (reachable !== this.reachable) void this.passes.now();
    this.reachable = reachable;
  }

  private async pass(): Promise<void> {
    const networks = (this.networks ??= this.store.readNow(listeningMeshes).map(({ id }) => id));
    const wanted = JSON.stringify(
      this.store.readNow((view) => networks.map((id) => meshListeners(view, id, this.thisMember.id, this.peers))),
    );
    if (wanted === this.applied) return;
    this.applied = wanted;
    // It reports and retries its failures itself.
    await this.reconciler.reconcile();
  }
}
