import { INCUS_NETWORK_TYPES } from '@incus/api/networks/network-types.js';
import { BGP_PEER_RULES, BGP_PEER_TEXTS } from '../config/bgp-peers.js';
import { keysBelow, type NetworkCapabilities, type NetworkType } from '../network-type.js';
import { PARENT_RULES, type ParentNetworkType } from './parent-rules.js';
import { PARENT_TEXTS } from './parent-texts.js';
import { ParentDriver, parentInterface } from './parent.driver.js';

const CAPABILITIES: NetworkCapabilities = {
  hostInterface: 'parent',
  exclusiveParent: false,
  routedBy: 'external',
  canBeUplink: false,
  spansMembers: false,
  allowedInProjects: false,
  appliesAfterCommit: false,
  portsInDatabase: false,
  namedAclSubjects: false,
  forwards: undefined,
  loadBalancers: false,
  peering: false,
};

const parentType = (name: ParentNetworkType, label: string, summary: string): NetworkType => ({
  ...INCUS_NETWORK_TYPES[name],
  title: `${label} networks`,
  guide: { label, summary, manual: 'networks/networks' },
  capabilities: CAPABILITIES,
  keys: { checks: PARENT_RULES[name], texts: PARENT_TEXTS[name] },
  flows: () => [],
  externalInterfaces: (config) => [parentInterface(config)],
  createDriver: ({ networksDir }) => new ParentDriver(name, networksDir),
});

export const MACVLAN = parentType(
  'macvlan',
  'Macvlan',
  "Instances are directly on a host interface's network. The host cannot reach them.",
);

export const SRIOV = parentType('sriov', 'SR-IOV', 'Each NIC is a virtual function of a network card.');

export const PHYSICAL: NetworkType = {
  ...parentType('physical', 'Physical', 'A host interface as the uplink of OVN networks, or for one instance.'),
  capabilities: { ...CAPABILITIES, exclusiveParent: true, canBeUplink: true },
  keys: {
    checks: { ...PARENT_RULES.physical, ...keysBelow('bgp.peers', BGP_PEER_RULES) },
    texts: { ...PARENT_TEXTS.physical, ...keysBelow('bgp.peers', BGP_PEER_TEXTS) },
  },
};
