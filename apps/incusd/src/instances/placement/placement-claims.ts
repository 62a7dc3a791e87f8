import { Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { labelledOf, type Located } from '@incus/scheduler/layout.js';
import { Log } from '../../core/log.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { StoreOf } from '../../core/store.port.js';
import { layoutOf, PLACEMENT_KEYS } from '../core/placement-rules.js';

type Claim = RequestOf<'claimMember'>;

/** A creation that has not ended by then may have failed. */
const CLAIM_MS = 120_000;
const ANSWER_MS = 2_000;
const CLAIMS_MAX = 1_000;

/**
 * An instance has its row only when it is complete, so creations at the same time would all choose the same member. The leader remembers
 * the choices until then. A claim is only a preference: a lost or stale one cannot break a rule, or refuse an instance.
 */
@Injectable()
export class PlacementClaims {
  private readonly claims = new Map<string, Located & { readonly untilMs: number }>();

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Log private readonly log: Log,
  ) {
    store.watch(({ changes }) => void (this.claims.size > 0 && changes.some(({ table }) => table === 'instances') && this.prune()), {
      onGap: () => this.claims.clear(),
    });
  }

  /** @param members Those that will do, best first. @returns One of them; undefined if the leader gives no answer. */
  async claim({ project, name, config }: Omit<Claim, 'members'>, members: readonly string[]): Promise<string | undefined> {
    const keys = Object.fromEntries(PLACEMENT_KEYS.map((key) => [key, config[key] ?? '']));
    const claim = { project, name, config: keys, members: [...members] };
    const { leader } = this.store.log.status();
    const node = this.peers.others().find(({ identity }) => identity?.member === leader);
    try {
      return (
        (node === undefined ? this.grant(claim) : await this.peers.call(node, 'claimMember', claim, { timeoutMs: ANSWER_MS })) || undefined
      );
    } catch (error) {
      this.log.warn({ reason: messageOf(error), instance: name }, 'could not ask the leader for instances that are being created');
      return undefined;
    }
  }

  /** @returns Empty if the rules allow none of the members. */
  grant({ project, name, config, members }: Claim): string {
    const instance = labelledOf(project, name, config);
    if (instance === undefined) return '';
    this.prune();
    const key = `${project}/${name}`;
    this.claims.delete(key);
    const layout = this.store.readNow((view) => layoutOf(view, instance));
    for (const claim of this.claims.values()) layout.put(claim, claim.member, 'pending');
    const [best] = members
      .map((member) => ({ member, ...layout.judge(instance, member) }))
      .filter(({ refusal }) => refusal === undefined)
      .sort((a, b) => a.cost - b.cost);
    if (best !== undefined && name !== '' && this.claims.size < CLAIMS_MAX)
      this.claims.set(key, { ...instance, member: best.member, untilMs: performance.now() + CLAIM_MS });
    return best?.member ?? '';
  }

  private prune(): void {
    for (const [key, { project, name, untilMs }] of this.claims)
      if (untilMs < performance.now() || this.store.readNow((view) => findInstance(view, project, name)) !== undefined)
        this.claims.delete(key);
  }
}
