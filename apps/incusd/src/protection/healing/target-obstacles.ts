import { Fault, publicMessageOf } from '@incus/base/fault.js';
import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { idsOf } from '../../projects/stacks/workload-groups.js';
import { createsDirectories, needsHostPaths, StartObstacles } from './start-obstacles.js';
import { slicesOf } from '../../core/sliced-read.js';

const ANSWER_MS = 5_000;
/** A member looks at its disk for each instance, and has to answer in time. */
const ASKED_AT_ONCE = 200;

export interface Arrival {
  readonly instance: InstanceRecord;
  readonly targets: readonly NodeRecord[];
}

/** What decides whether a member is asked about an instance, and what its silence means. */
export interface Question {
  readonly id: number;
  readonly needsHostPaths: boolean;
  readonly createsDirectories: boolean;
}

export const questionAbout = (instance: InstanceRecord): Question => ({
  id: instance.id,
  needsHostPaths: needsHostPaths(instance),
  createsDirectories: createsDirectories(instance),
});

/** Why a member could not start an instance. */
export type ObstacleLookup = (nodeId: number, instanceId: number) => string | undefined;

/**
 * - `status`: a member that does not answer is an obstacle for every instance.
 * - `tenant`: the same, but no member is asked about an instance that needs its paths. Even a status would tell whether they exist.
 * - `healing`: a member that does not answer is an obstacle only where the start could create a directory.
 * - `user`: only such directories count. A user may rescue an instance, and change its devices afterwards.
 */
export type Asker = 'status' | 'tenant' | 'healing' | 'user';

/** Asks members whether they could start what a failover would give them. The failover and its status both do. */
@Injectable()
export class TargetObstacles {
  constructor(
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(StartObstacles) private readonly own: StartObstacles,
  ) {}

  /** Asks the members side by side. */
  async of(arrivals: readonly Arrival[], asker: Asker): Promise<ObstacleLookup> {
    const nodes = new Map(arrivals.flatMap(({ targets }) => targets).map((node) => [node.id, node]));
    const ask = async (node: NodeRecord) => {
      const instances = arrivals.flatMap(({ instance, targets }) => (targets.some(({ id }) => id === node.id) ? instance : []));
      return [node.id, await this.on(node, instances, asker)] as const;
    };
    const answers = new Map(await Promise.all([...nodes.values()].map(ask)));
    return (nodeId, instanceId) => answers.get(nodeId)?.[instanceId];
  }

  /** @returns By ID, why the target could not start an instance. */
  on(target: NodeRecord, instances: readonly InstanceRecord[], asker: Asker): Promise<Readonly<Record<string, string>>> {
    return this.answers(target, instances.map(questionAbout), asker);
  }

  /** As {@link on}, without the records. */
  async answers(target: NodeRecord, questions: readonly Question[], asker: Asker): Promise<Readonly<Record<string, string>>> {
    const onlyData = asker === 'user';
    const asked = questions.filter((one) => (onlyData ? one.createsDirectories : asker !== 'tenant' || !one.needsHostPaths));
    const found: Record<string, string> = {};
    let answered = 0;
    try {
      for (const some of slicesOf(asked, ASKED_AT_ONCE)) {
        Object.assign(found, await this.ask(target, idsOf(some), onlyData));
        answered += some.length;
      }
    } catch (error) {
      const unsure = asked.slice(answered).filter((one) => asker !== 'healing' || one.createsDirectories);
      for (const { id } of unsure) found[id] = publicMessageOf(error);
    }
    return found;
  }

  private async ask(target: NodeRecord, ids: number[], onlyData: boolean): Promise<Readonly<Record<string, string>>> {
    if (target.id === this.thisMember.id) return this.own.of(ids, onlyData);
    if (!this.peers.isReachable(target)) throw new Fault('unavailable', 'It cannot be reached');
    return this.peers.call(target, 'startObstacles', { ids, only_data: onlyData }, { timeoutMs: ANSWER_MS });
  }
}
