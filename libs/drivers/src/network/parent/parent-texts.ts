import type { KeyTexts } from '@incus/api/values/key-text.js';
import type { ParentNetworkType } from './parent-rules.js';

const PARENT: KeyTexts = {
  mtu: ['Largest packet, in bytes.', 'that of the interface'],
  parent: ['Interface of the host. In a cluster each member has its own.'],
  vlan: ['VLAN of the interface that is used.'],
};

const GVRP: KeyTexts = { gvrp: ['Registers the VLAN with the switch.', '`false`'] };

const family = (version: 4 | 6): KeyTexts => ({
  [`ipv${version}.gateway`]: [`IPv${version} address of the gateway with its subnet, for OVN networks on this one.`],
  [`ipv${version}.gateway.hwaddr`]: [`MAC address of the IPv${version} gateway.`, 'OVN asks the gateway'],
  [`ipv${version}.ovn.ranges`]: [`IPv${version} addresses that OVN networks may take, as \`FIRST-LAST\`, separated by commas.`],
  [`ipv${version}.routes`]: [`Further IPv${version} networks that lead here; OVN networks may use them.`],
  [`ipv${version}.routes.anycast`]: [
    `Several OVN networks may use the same IPv${version} routes. Needs \`ovn.ingress_mode=routed\`.`,
    '`false`',
  ],
});

/** What each key of these networks does, as for bridges. */
export const PARENT_TEXTS: Readonly<Record<ParentNetworkType, KeyTexts>> = {
  macvlan: { ...PARENT, ...GVRP },
  sriov: PARENT,
  physical: {
    ...PARENT,
    ...GVRP,
    ...family(4),
    ...family(6),
    'dns.nameservers': ['DNS servers for OVN networks on this one, separated by commas.'],
    'ovn.ingress_mode': [
      'How traffic from outside finds addresses of OVN networks: `l2proxy` answers for them on the link, `routed` needs routes on the gateway.',
      '`l2proxy`',
    ],
    'volatile.last_state.created': undefined,
    'volatile.last_state.mtu': undefined,
  },
};
