import { durationSeconds } from '@incus/api/values/durations.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { ovsdbMap } from '../../ovsdb/ovsdb-values.js';
import type { IpFamily } from '../addresses/ip-address.js';
import { projectSearch } from '../config/project-search.js';
import { wantedRow, type WantedRow } from './northbound-rows.js';
import { dnsDomain, hasDhcp, nameServers, searchDomains, subnetsOf } from './ovn-addresses.js';
import { ovnNames } from './ovn-names.js';
import type { OvnNetwork } from './ovn-network.js';

type Domains = Readonly<Record<'name' | 'search', string>>;

export const dhcpKey = ({ id }: OvnNetwork, family: IpFamily, project: string | undefined): string =>
  ovnNames(id).row('dhcp', family, ...(project === undefined ? [] : [project]));

/** @param project See `OvnPort`. Undefined: the rows for the network's own project. */
export function dhcpRows(network: OvnNetwork, project: string | undefined): WantedRow[] {
  const { config } = network;
  const own = project === undefined ? undefined : projectSearch(project.toLowerCase(), dnsDomain(config), config['dns.search']);
  const domains = { name: own?.[0] ?? dnsDomain(config), search: own?.join(',') ?? searchDomains(config) };
  return subnetsOf(config)
    .filter(({ family }) => hasDhcp(network.config, family))
    .map(({ family, subnet, address }) =>
      wantedRow('DHCP_Options', dhcpKey(network, family, project), {
        cidr: subnet,
        options: ovsdbMap(family === 4 ? dhcp4(network, address, domains) : dhcp6(network, domains)),
      }),
    );
}

function dhcp4(network: OvnNetwork, router: string, domains: Domains): Record<string, string> {
  const { config, hwaddr } = network;
  const servers = nameServers(network, 4);
  const gateway = config['ipv4.dhcp.gateway'] || router;
  const routes = config['ipv4.dhcp.routes'] ?? '';
  return {
    server_id: router,
    server_mac: hwaddr,
    ...(gateway === 'none' ? {} : { router: gateway }),
    lease_time: String(durationSeconds(config['ipv4.dhcp.expiry'] || '1h') ?? 3600),
    mtu: config['bridge.mtu'] || '1500',
    domain_name: JSON.stringify(domains.name),
    domain_search_list: JSON.stringify(domains.search),
    ...(servers.length === 0 ? {} : { dns_server: `{${servers.join(',')}}` }),
    ...(isTrue(config['ipv4.l3only']) ? { netmask: '255.255.255.255' } : {}),
    ...(routes === '' ? {} : { classless_static_route: `{${routes}}` }),
  };
}

function dhcp6(network: OvnNetwork, domains: Domains): Record<string, string> {
  const servers = nameServers(network, 6);
  return {
    server_id: network.hwaddr,
    domain_search: JSON.stringify(domains.search),
    ...(servers.length === 0 ? {} : { dns_server: `{${servers.join(',')}}` }),
    ...(isTrue(network.config['ipv6.dhcp.stateful']) ? {} : { dhcpv6_stateless: 'true' }),
  };
}
