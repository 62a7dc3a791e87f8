import { ovsdbSet } from '../../ovsdb/ovsdb-values.js';
import { formatCidr, formatIp, networkOf, parseCidr, type IpInterface } from '../addresses/ip-address.js';
import { ovnNames, type OvnNames } from './ovn-names.js';
import type { OvnNetwork, OvnPeer } from './ovn-network.js';
import { subnetsOf } from './ovn-addresses.js';
import { wantedRow, type WantedRow } from './northbound-rows.js';

/** This network's ends of the links to other networks. */
export const peerRows = (network: OvnNetwork, names: OvnNames): WantedRow[] =>
  network.peers.flatMap((peer) => rowsOf(network, names, peer));

function rowsOf(network: OvnNetwork, names: OvnNames, peer: OvnPeer): WantedRow[] {
  const other = ovnNames(peer.network);
  const port = names.peerPort(peer.network);
  const gateways = peer.gateways.flatMap((text) => parseCidr(text) ?? []);
  const gatewayFor = (route: string): IpInterface | undefined =>
    gateways.find(({ address }) => address.family === parseCidr(route)?.address.family);
  const routes = [...gateways.map((gateway) => formatCidr(networkOf(gateway))), ...peer.routes];
  return [
    wantedRow('Logical_Router_Port', port, {
      mac: network.hwaddr,
      networks: ovsdbSet(subnetsOf(network.config).map(({ family, address }) => `${address}/${family === 4 ? 32 : 128}`)),
      peer: other.peerPort(network.id),
    }),
    ...routes.flatMap((route) => {
      const gateway = gatewayFor(route);
      if (gateway === undefined) return [];
      const hop = { ip_prefix: route, nexthop: formatIp(gateway.address), output_port: port };
      return [wantedRow('Logical_Router_Static_Route', names.row('peer', peer.network, route), hop)];
    }),
    // The uplink must not spoof the other network's addresses, because ACLs trust them.
    ...([4, 6] as const).map((family) =>
      policy(
        names,
        `peer${peer.network}/${family}`,
        500,
        'drop',
        `(inport == "${names.routerOutsidePort}" && ip${family} && ip${family}.src == $${other.addresses(family)})`,
      ),
    ),
  ];
}

export const policy = (names: OvnNames, part: string, priority: number, action: string, match: string): WantedRow =>
  wantedRow('Logical_Router_Policy', names.row('policy', part), { priority, action, match });
