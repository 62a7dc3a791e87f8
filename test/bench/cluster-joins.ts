import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import type { DaemonGroup } from '../harness/daemons/daemon-group.js';

const PATIENCE_MS = 120_000;

/** All spare machines join at the same moment. @returns Milliseconds until the last of them is in. @throws Error when one is not */
export async function joinAtOnce(group: DaemonGroup): Promise<number> {
  const joiners = group.machines.slice(group.options.members);
  for (const { daemon } of joiners) daemon.start();
  await Promise.all(joiners.map(({ daemon }) => daemon.ready(PATIENCE_MS)));
  const first = group.of(0);
  const certificate = group.clusterCertificate();
  const begun = performance.now();
  await Promise.all(
    joiners.map(async (machine) => {
      const problem = await group.join(machine, machine.name, await group.invite(first, machine.name), certificate, PATIENCE_MS);
      if (problem !== undefined) throw new Error(`${machine.name} did not join: ${problem}`);
    }),
  );
  const took = performance.now() - begun;
  const members = await first.daemon.api.get<ClusterMember[]>('/1.0/cluster/members?recursion=1');
  const online = members.filter(({ status }) => status === 'Online');
  if (online.length !== group.machines.length) throw new Error(`${online.length} of ${group.machines.length} members are online`);
  return took;
}
