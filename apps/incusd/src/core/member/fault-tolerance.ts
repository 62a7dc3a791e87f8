import type { LogStatus } from '@incus/cluster/ports/replicated-log.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';

/** How many more members may fail at once without loss of the quorum; negative without one. A member with a full or stalled disk stores nothing. */
export function faultTolerance(
  { members, role, external }: Pick<LogStatus, 'members' | 'role' | 'external'>,
  nodes: readonly Pick<NodeRecord, 'identity' | 'roles'>[] = [],
): number {
  if (role === 'stopped' || external?.problem !== undefined) return -1;
  const working = members.filter(({ reachable, isFull, isStalled }) => reachable && isFull !== true && isStalled !== true);
  // An external log has its own quorum, and any one member can serve, except a witness.
  const witnesses = new Set(nodes.filter(isWitness).map(({ identity }) => identity?.member));
  if (external !== undefined) return working.filter(({ id }) => !witnesses.has(id)).length - 1;
  const voters = members.filter(({ kind }) => kind === 'voter');
  return working.filter(({ kind }) => kind === 'voter').length - (Math.floor(voters.length / 2) + 1);
}

/** Whether the other members keep their quorum without these. @param nodes All members. */
export function keepsQuorumWithout(status: LogStatus, nodes: readonly NodeRecord[], leaving: readonly number[]): boolean {
  const gone = new Set(nodes.filter(({ id }) => leaving.includes(id)).map(({ identity }) => identity?.member));
  const members = status.members.map((member) => (gone.has(member.id) ? { ...member, reachable: false } : member));
  return faultTolerance({ ...status, members }, nodes) >= 0;
}
