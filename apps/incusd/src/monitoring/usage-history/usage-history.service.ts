import { Inject, Injectable } from '@nestjs/common';
import { notFound } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { UsageHistory, UsageRange, UsageSeries } from '@incus/api/host/usage.js';
import { quote } from '@incus/api/values/go-text.js';
import { findInstanceById, getInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import { Log } from '../../core/log.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { totalsOf } from './instance-totals.js';
import { SERIES } from './round-robin.js';
import { ServerSampler } from './server-sampler.js';
import { historyKeyOf, SERVER_KEY, type UsageStore, UsageStoreOf } from './usage-store.js';

/** How long a chart waits for a member that hangs or restarts. */
const BUDGET_MS = 2_000;

/** `GET /1.0/x-usage`. */
@Injectable()
export class UsageHistoryService {
  constructor(
    @StoreOf private readonly store: Store,
    @UsageStoreOf private readonly histories: UsageStore,
    @Inject(ServerSampler) private readonly server: ServerSampler,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  async ofServer(range: UsageRange): Promise<UsageHistory> {
    return { ...(await this.histories.read(SERVER_KEY, range, clock.nowMs())), totals: this.server.totals };
  }

  /** Every member has the times in which the instance ran there. Where two have the same step, its present member counts. */
  async ofInstance(caller: Caller, name: string, range: UsageRange): Promise<UsageHistory> {
    const instance = await this.store.read((view) => getInstance(view, caller.project, name));
    const request = { id: instance.id, created_at: instance.createdAt, range, end_ms: clock.nowMs() };
    const asked = this.peers.reachable().filter((node) => !isWitness(node));
    const [own, ...others] = await Promise.all([this.partOf(instance, request), ...asked.map((node) => this.ask(node, request))]);
    const present = instance.nodeId === this.thisMember.id ? own : others[asked.findIndex(({ id }) => id === instance.nodeId)];
    if (present === undefined) caller.warn?.(`The history lacks the part of member ${quote(instance.location)}, which does not answer`);
    return [own, ...others].reduce<UsageHistory>(filledFrom, present ?? own);
  }

  /** This member's part, for a different member. */
  async tell(request: RequestOf<'usage'>): Promise<UsageHistory> {
    const instance = await this.store.read((view) => findInstanceById(view, request.id));
    if (instance?.createdAt !== request.created_at) throw notFound('Instance not found', coded('no-instance'));
    return this.partOf(instance, request);
  }

  private async partOf(instance: InstanceRecord, { range, end_ms: endMs }: RequestOf<'usage'>): Promise<UsageHistory> {
    const totals = totalsOf(instance, instance.nodeId === this.thisMember.id);
    return { ...(await this.histories.read(historyKeyOf(instance), range, endMs)), totals };
  }

  private async ask(node: NodeRecord, request: RequestOf<'usage'>): Promise<UsageHistory | undefined> {
    try {
      return await within(BUDGET_MS, this.peers.call(node, 'usage', request, { timeoutMs: BUDGET_MS }));
    } catch (error) {
      this.log.warn({ err: error, member: node.name }, 'could not get the usage history from a member');
      return undefined;
    }
  }
}

function filledFrom(history: UsageHistory, other: UsageHistory | undefined): UsageHistory {
  if (other === undefined) return history;
  const series = SERIES.map((name) => [name, history.series[name].map((value, index) => value ?? other.series[name][index] ?? null)]);
  return { ...history, series: Object.fromEntries(series) as UsageSeries };
}
