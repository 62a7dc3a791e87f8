import type { MeshEnd } from '@incus/api/networks/mesh-state.js';
import type { Member } from './facts/cluster-facts.js';

/** Only members that have answered are listed, also among those that an end reaches. */
export function meshEnds(members: readonly Pick<Member, 'name' | 'answer'>[]): MeshEnd[] {
  const ends = members.flatMap(({ name: member, answer }) =>
    answer.kind === 'facts' ? answer.facts.meshes.map((facts) => ({ member, facts })) : [],
  );
  const names = new Map(ends.map(({ member, facts }) => [facts.nodeId, member]));
  return ends.map(({ member, facts: { project, name, endpoint, port, mtu, probe, probeFailure } }) => ({
    ...{ project, network: name, member, endpoint, port, mtu },
    reaches: Object.fromEntries(
      [...names].flatMap(([id, other]) => {
        const reach = probe?.reaches[id];
        return reach === undefined ? [] : [[other, reach] as const];
      }),
    ),
    probe_error: probeFailure ?? '',
  }));
}
