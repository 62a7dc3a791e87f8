import type { InstanceSummary } from '@incus/api/instances/instance-summary.js';
import type { NetworkLease } from '@incus/api/networks/network.js';
import type { Entity } from '../../text/entities.js';
import { compareNames } from '../../text/format.js';

/** An instance on a network. */
export interface Attached extends Pick<InstanceSummary, 'name' | 'project' | 'status' | 'location' | 'type'> {
  /** IPv4 first. */
  readonly addresses: readonly string[];
}

/** Joins the users of a network with their rows and addresses. @param project The one that the leases are of. */
export function attachedOf(
  users: readonly Entity[],
  summaries: readonly InstanceSummary[],
  leases: readonly NetworkLease[],
  project: string,
): Attached[] {
  const keys = new Set(users.filter(({ kind }) => kind === 'instance').map((user) => `${user.project}/${user.name}`));
  const addresses = new Map<string, string[]>();
  for (const { hostname, address } of leases.toSorted((a, b) => Number(a.address.includes(':')) - Number(b.address.includes(':'))))
    addresses.set(hostname, [...(addresses.get(hostname) ?? []), address]);
  return summaries
    .filter((row) => keys.has(`${row.project}/${row.name}`))
    .map((row) => ({ ...row, addresses: (row.project === project && addresses.get(row.name)) || [] }))
    .toSorted((a, b) => compareNames(a.name, b.name));
}

export function byMember(instances: readonly Attached[]): (readonly [member: string, instances: Attached[]])[] {
  const members = [...new Set(instances.map(({ location }) => location))].toSorted(compareNames);
  return members.map((member) => [member, instances.filter(({ location }) => location === member)]);
}
