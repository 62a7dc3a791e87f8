import { INCUS_NETWORK_TYPES } from '@incus/api/networks/network-types.js';
import { TUNNEL_TEXTS } from '../bridge/bridge-texts.js';
import { externalInterfaceNames } from '../config/network-rules.js';
import { keysBelow, type NetworkType } from '../network-type.js';
import { OVN_RULES, OVN_TUNNEL_RULES } from './ovn-rules.js';
import { OVN_TEXTS } from './ovn-texts.js';
import { OvnDriver } from './ovn.driver.js';

export const OVN: NetworkType = {
  ...INCUS_NETWORK_TYPES.ovn,
  title: 'OVN networks',
  guide: { label: 'OVN', summary: 'One private network across all members. OVN must be set up.', manual: 'networks/ovn' },
  capabilities: {
    hostInterface: 'none',
    exclusiveParent: false,
    routedBy: 'uplink',
    canBeUplink: false,
    spansMembers: true,
    allowedInProjects: true,
    appliesAfterCommit: true,
    portsInDatabase: false,
    namedAclSubjects: true,
    forwards: { scope: 'cluster', snat: false, portRanges: false },
    loadBalancers: true,
    peering: true,
  },
  keys: {
    checks: { ...OVN_RULES, ...keysBelow('tunnel', OVN_TUNNEL_RULES) },
    texts: { ...OVN_TEXTS, ...keysBelow('tunnel', TUNNEL_TEXTS) },
  },
  // Its traffic passes the host as that of its uplink. The tunnels between chassis are ovn-controller's.
  flows: () => [],
  externalInterfaces: externalInterfaceNames,
  createDriver: ({ ovn, ...context }) => new OvnDriver({ ...context, ...ovn }),
};
