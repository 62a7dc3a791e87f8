import type { LogStatus } from '@incus/cluster/ports/replicated-log.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import type { MemberFacts } from './voter-choice.js';

/** A transfer holds up all changes until the new leader has caught up, so it must be at most this many entries behind. */
const LAG_MAX = 16;

/** The failure domain by which voters are spread. A witness without one counts as standing alone, which makes it a preferred voter. */
export const voterDomainOf = (node: Pick<NodeRecord, 'id' | 'roles' | 'failureDomain'>): string =>
  isWitness(node) && node.failureDomain === 'default' ? `\0${node.id}` : node.failureDomain;

/**
 * For a witness that leads: the server that should lead instead. A voter comes first; a learner has to be promoted before.
 * @param servers The log ids of the servers that are in service.
 */
export function successorOfWitness(
  status: LogStatus,
  facts: Pick<MemberFacts, 'isLeaving'>,
  servers: ReadonlySet<string>,
): { readonly id: string; readonly isVoter: boolean } | undefined {
  const present = status.members.filter(({ id, reachable }) => servers.has(id) && reachable && !facts.isLeaving(id));
  const voters = present.filter(({ kind }) => kind === 'voter');
  const successor = (voters.length > 0 ? voters : present).find(({ match = 0 }) => match > 0 && match >= status.commit - LAG_MAX);
  return successor && { id: successor.id, isVoter: successor.kind === 'voter' };
}
