/** What changes for the cluster and its visitors when a member is gone. */
import { quote } from '@incus/api/values/go-text.js';
import { listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import { listRouteClaims } from '@incus/db/repositories/ingress/routes.repository.js';
import { listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import { listNetworkForwards } from '@incus/db/repositories/networks/network-forwards.repository.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { devicesOfType } from '../../instances/core/device-selectors.js';
import { fewOf, shown } from '../core/task.js';

export const quorumNotes = (view: View): string[] =>
  listNodes(view).filter(({ state }) => state !== 'pending').length === 3
    ? ['With the two members that remain, the cluster can stop when one is off, and nothing fails over. Add a server or a witness first']
    : [];

function routeNotes(view: View, { name }: NodeRecord): string[] {
  const hosts = [...new Set(listRouteClaims(view).map(({ host }) => host))];
  if (hosts.length === 0 || !readServerConfig(view)['ingress.address']) return [];
  return [
    `${quote(name)} will stop answering for routes. If DNS or a router sends ${fewOf(hosts)} to it, change that to a different server first`,
  ];
}

export function addressNotes(view: View, node: NodeRecord): string[] {
  const publishing = listInstancesOfMember(view, node.id).filter(
    ({ expandedDevices }) => devicesOfType(expandedDevices, 'proxy').length > 0,
  );
  const forwards = listNetworkForwards(view).filter(({ member }) => member === node.name);
  return [
    ...routeNotes(view, node),
    ...(publishing.length === 0 ? [] : [`The published ports of ${fewOf(publishing.map(shown))} will be at the address of the new member`]),
    ...(forwards.length === 0 ? [] : [`The forwards of ${fewOf(forwards.map(({ listenAddress }) => listenAddress))} end with this server`]),
    `Take ${quote(node.name)} out of the files of Compose and Terraform that name it. Terraform replaces an instance whose target changes`,
  ];
}
