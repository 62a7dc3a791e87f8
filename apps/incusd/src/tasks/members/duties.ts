/** The cluster groups and roles of a member that retires. */
import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import { quote } from '@incus/api/values/go-text.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import type { TaskStep } from '../core/task.js';
import type { Retirement } from './retirement.js';

/** A failover within a group needs two servers, and so does a role. */
const HOLDERS_WANTED = 2;

const DUTIES = { groups: 'cluster group', roles: 'role' } as const;

function handOver(heir: NodeRecord, field: keyof typeof DUTIES, duty: string): TaskStep {
  const url = link(DEFAULT_PROJECT, 'cluster', 'members', heir.name);
  return {
    lines: [`Give member ${quote(heir.name)} the ${DUTIES[field]} ${quote(duty)}`],
    async make(run) {
      const { value, etag } = await run.client.useProject('').get<ClusterMember>(url);
      await run.steps.send('PUT', url, { body: { ...value, [field]: [...new Set([...(value[field] ?? []), duty])] }, etag });
    },
  };
}

/** A group or role goes to a further server if too few would have it. @returns The steps, and the heirs as they are afterwards. */
export function planDuties({ node, heirs: given }: Retirement): { readonly steps: TaskStep[]; readonly heirs: Retirement['heirs'] } {
  const [first, ...others] = given;
  const heirs: [NodeRecord, ...NodeRecord[]] = [first, ...others];
  const steps: TaskStep[] = [];
  for (const field of ['groups', 'roles'] as const)
    for (const duty of node[field]) {
      const holders = heirs.filter((one) => one[field].includes(duty));
      // The successor keeps what it was given, so a repeated plan finds it among the holders.
      const isSettled = holders.length >= HOLDERS_WANTED || heirs[0][field].includes(duty);
      if (isSettled) continue;
      steps.push(handOver(heirs[0], field, duty));
      heirs[0] = { ...heirs[0], [field]: [...heirs[0][field], duty] };
    }
  return { steps, heirs };
}
