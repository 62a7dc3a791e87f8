/** The NICs of a joining server keep their addresses on a mesh network, so these must be free in the cluster. */
import { quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { findMesh, findPortWith, hasMeshes, type MeshPortRecord } from '@incus/db/repositories/networks/mesh.repository.js';
import type { View } from '@incus/db/store/store.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import type { ApplicantPort } from '../../core/member/joining-messages.js';
import { AddressChoice, FIELDS } from './address-choice.js';
import { meshNicsOf } from './port-allocator.js';

export function applicantPorts(view: View, instances: readonly InstanceRecord[]): ApplicantPort[] {
  if (!hasMeshes(view)) return [];
  return instances.flatMap(({ id, project, name, config }) =>
    meshNicsOf(view, id).flatMap(({ mesh, hwaddr, options }) => {
      const port = findPortWith(view, mesh.id, 'hwaddr', hwaddr);
      if (port?.instanceId !== id) return [];
      const addresses = (isFixed: boolean): string[] =>
        FIELDS.filter((field) => Boolean(options[`${field}.address`]) === isFixed).flatMap((field) => port[field] ?? []);
      const instance = project === DEFAULT_PROJECT ? name : `${project}/${name}`;
      const leased = config['volatile.last_state.power'] === 'RUNNING' ? addresses(false) : [];
      return [{ project: mesh.project, network: mesh.name, instance, hwaddr, fixed: addresses(true), leased }];
    }),
  );
}

/** Each with the next step. @param ignored IDs of members whose ports are removed before the join. */
export function portProblems(view: View, port: ApplicantPort, ignored: ReadonlySet<number>): string[] {
  const { hwaddr, fixed, leased } = port;
  const mesh = findMesh(view, port.project, port.network);
  if (mesh === undefined) return [];
  const holderOf = (column: 'hwaddr' | 'ipv4' | 'ipv6', value: string): string | undefined => {
    const holder = findPortWith(view, mesh.id, column, value);
    return holder === undefined || ignored.has(holder.nodeId) ? undefined : `belongs to ${ownerOf(holder)} in the cluster`;
  };
  const problem = (address: string, obstacle: string, advice: string): string[] => [
    `Instance ${quote(port.instance)} has ${address} on network ${quote(mesh.name)}, which ${obstacle}: ${advice}`,
  ];
  const twin = holderOf('hwaddr', hwaddr);
  if (twin !== undefined) return problem(`MAC address ${hwaddr}`, twin, 'give its NIC a different hwaddr');
  return [...fixed, ...leased].flatMap((address) => {
    const field = address.includes(':') ? 'ipv6' : 'ipv4';
    const choice = new AddressChoice(view, mesh, field);
    // A different subnet is a problem of the network.
    if (choice.fixed(address) === undefined) return [];
    const isOfMember = choice.forMember({ hwaddr: '', former: null }) === address;
    const taken = holderOf(field, address) ?? (isOfMember ? 'this server needs for itself in the cluster' : undefined);
    if (fixed.includes(address)) return taken === undefined ? [] : problem(address, taken, `give its NIC a different ${field}.address`);
    const obstacle = taken ?? (choice.offers(hwaddr, address) ? undefined : "the cluster's DHCP settings do not give out");
    return obstacle === undefined ? [] : problem(address, obstacle, 'stop the instance, so that it can get a new address');
  });
}

const ownerOf = ({ instanceId, name }: MeshPortRecord): string => (instanceId === null ? 'a member' : `instance ${quote(name)}`);
