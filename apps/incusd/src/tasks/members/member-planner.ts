import { Inject, Injectable } from '@nestjs/common';
import type { RetireMemberPost } from '@incus/api/server/task.js';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { listBackupRepositories } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { countInstancesByMember } from '@incus/db/repositories/cluster/cluster-groups.repository.js';
import { getNode, listNodes, listServers, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import type { Store, View } from '@incus/db/store/store.js';
import { requireSuccessor } from '../../cluster/members/succession.js';
import type { Caller } from '../../core/access/caller.js';
import { OwnRequests } from '../../core/http/own-requests.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { SlicedRead } from '../../core/sliced-read.js';
import { StoreOf } from '../../core/store.port.js';
import { absenceObstacles } from '../core/absent-members.js';
import type { TaskPlanner } from '../core/task-runner.js';
import { joined, type Task } from '../core/task.js';
import { planDuties } from './duties.js';
import { addressNotes, quorumNotes } from './farewell-notes.js';
import { InstanceDepartures } from './instance-departures.js';
import { judgeRepository } from './own-repositories.js';
import { planReplicas } from './replica-heirs.js';
import { planStoredData } from './stored-data.js';

/** Plans `incus cluster retire`, on the member that retires. */
@Injectable()
export class MemberPlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(OwnRequests) private readonly requests: OwnRequests,
    @Inject(InstanceDepartures) private readonly departures: InstanceDepartures,
  ) {}

  /** All plans of one task have the same successor. @throws Fault `not-found`, `invalid` */
  async plannerFor(member: string, post: RetireMemberPost): Promise<TaskPlanner> {
    if (!this.thisMember.isClustered) throw invalid("This server isn't part of a cluster");
    if (member !== this.thisMember.name) throw invalid('Name the cluster member that retires as the target');
    const successor = await this.store.read((view) => {
      const node = getNode(view, member);
      if (post.successor === '') return this.serversBeside(view, node)[0];
      const chosen = requireSuccessor(view, node, post.successor);
      if (!this.isInService(chosen))
        throw invalid(`Cluster member ${quote(chosen.name)} is offline or evacuated. Choose a different successor`);
      return chosen;
    });
    return (caller) => this.plan(caller, successor?.id);
  }

  private async plan(caller: Caller, successorId: number | undefined): Promise<Task> {
    const node = await this.store.read((view) => getNode(view, this.thisMember.name));
    const read = new SlicedRead(this.store);
    const notes = read.now(quorumNotes);
    const absences = absenceObstacles(this.peers, read.now(listNodes));
    if (absences.length > 0 || isWitness(node)) return joined([{ notes, obstacles: absences }]);
    const servers = read.now((view) => this.serversBeside(view, node));
    const successor = servers.find(({ id }) => id === successorId);
    if (successor === undefined)
      return joined([{ obstacles: ['No server is in service that could take over. Add, start or restore one'] }]);
    const duties = planDuties({ node, heirs: [successor, ...servers.filter((one) => one !== successor)] });
    const retirement = { node, heirs: duties.heirs };
    const client = this.requests.clientOf(caller).useProject('');
    const replicas = await planReplicas(this.store, read, retirement);
    const repositories: Partial<Task>[] = [];
    for (const repository of read.now(listBackupRepositories)) repositories.push(await judgeRepository(client, retirement, repository));
    return joined([
      { steps: duties.steps, notes: [...notes, ...read.now((view) => addressNotes(view, node))] },
      ...repositories,
      replicas.before,
      await this.departures.plan(read, retirement),
      await planStoredData(read, client, this.peers, retirement),
      replicas.after,
      { steps: this.departures.lastSteps(retirement) },
    ]);
  }

  /** Those with the fewest instances first. */
  private serversBeside(view: View, node: NodeRecord): NodeRecord[] {
    const counts = countInstancesByMember(view);
    return listServers(view)
      .filter((one) => one.id !== node.id && this.isInService(one))
      .sort((a, b) => (counts.get(a.id) ?? 0) - (counts.get(b.id) ?? 0));
  }

  private isInService(node: NodeRecord): boolean {
    return node.state === 'created' && this.peers.isReachable(node);
  }
}
