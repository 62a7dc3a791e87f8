import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';
import { GLANCES_MAX, type InstanceGlance } from '@incus/api/instances/instance-summary.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { InstanceSummaries } from '../../instances/listing/instance-summaries.service.js';
import { Log } from '../../core/log.js';
import type { RemoteGlance } from '../../core/member/internal-calls.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { OwnGlances } from './own-glances.js';

/** How long the other rows wait for a member. It may itself wait for a guest. */
const BUDGET_MS = 3_000;

type Glances = Readonly<Record<string, RemoteGlance>>;

/** `GET /1.0/x-instance-glances`. */
@Injectable()
export class InstanceGlances {
  constructor(
    @Inject(InstanceSummaries) private readonly summaries: InstanceSummaries,
    @Inject(OwnGlances) private readonly own: OwnGlances,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  /** @throws Fault `invalid` for too many instances */
  async list(caller: Caller, names: readonly string[]): Promise<InstanceGlance[]> {
    const records = names.length === 0 || names.length > GLANCES_MAX ? [] : await this.summaries.records(caller, names);
    if (Math.max(names.length, records.length) > GLANCES_MAX) throw invalid(`Ask for at most ${GLANCES_MAX} instances in one request`);
    const idsOf = (member: number): number[] => records.filter(({ nodeId }) => nodeId === member).map(({ id }) => id);
    const members = this.peers.reachable().filter(({ id }) => idsOf(id).length > 0);
    const answers = await Promise.all([this.own.of(idsOf(this.thisMember.id)), ...members.map((node) => this.ask(node, idsOf(node.id)))]);
    const glances = new Map(answers.flatMap((answer) => Object.entries(answer)));
    return records.flatMap(({ id, name, project }) => {
      const glance = glances.get(String(id));
      return glance === undefined ? [] : [{ name, project, ...glance }];
    });
  }

  private async ask(node: NodeRecord, ids: number[]): Promise<Glances> {
    try {
      const asked = this.peers.call(node, 'glances', { ids }, { timeoutMs: BUDGET_MS });
      return (await within(BUDGET_MS, asked)) ?? {};
    } catch (error) {
      this.log.warn({ err: error, member: node.name }, 'could not get instance glances from a member');
      return {};
    }
  }
}
