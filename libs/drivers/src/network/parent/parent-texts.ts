import type { KeyTexts } from '@incus/api/values/key-text.js';
import type { ParentNetworkType } from './parent-rules.js';

const PARENT: KeyTexts = {
  mtu: ['MTU, in bytes.', 'that of the interface'],
  parent: ['Parent interface on the host. In a cluster each member has its own.'],
  vlan: ['VLAN ID to use on the parent interface.'],
};

const GVRP: KeyTexts = { gvrp: ['Registers the VLAN with the switch by GVRP.', '`false`'] };

const family = (version: 4 | 6): KeyTexts => ({
  [`ipv${version}.gateway`]: [`IPv${version} address of the gateway with its subnet, for OVN networks with this uplink.`],
  [`ipv${version}.gateway.hwaddr`]: [`MAC address of the IPv${version} gateway.`, 'OVN asks the gateway'],
  [`ipv${version}.ovn.ranges`]: [`IPv${version} addresses that OVN networks may take, as \`FIRST-LAST\`, separated by commas.`],
  [`ipv${version}.routes`]: [`Further IPv${version} networks that are routed to this uplink; OVN networks may use them.`],
  [`ipv${version}.routes.anycast`]: [
    `Several OVN networks may use the same IPv${version} routes. Needs \`ovn.ingress_mode=routed\`.`,
    '`false`',
  ],
});

/** The description and default of each key of these networks. */
export const PARENT_TEXTS: Readonly<Record<ParentNetworkType, KeyTexts>> = {
  macvlan: { ...PARENT, ...GVRP },
  sriov: PARENT,
  physical: {
    ...PARENT,
    ...GVRP,
    ...family(4),
    ...family(6),
    'dns.nameservers': ['DNS servers for OVN networks with this uplink, separated by commas.'],
    'ovn.ingress_mode': [
      'How traffic from outside finds addresses of OVN networks: `l2proxy` answers for them on the link, `routed` needs routes on the gateway.',
      '`l2proxy`',
    ],
    'volatile.last_state.created': undefined,
    'volatile.last_state.mtu': undefined,
  },
};
