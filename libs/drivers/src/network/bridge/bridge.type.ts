import { INCUS_NETWORK_TYPES } from '@incus/api/networks/network-types.js';
import { BGP_PEER_RULES, BGP_PEER_TEXTS } from '../config/bgp-peers.js';
import { externalInterfaceNames } from '../config/network-rules.js';
import { keysBelow, type NetworkType } from '../network-type.js';
import { BRIDGE_RULES, TUNNEL_RULES } from './bridge-rules.js';
import { BRIDGE_TEXTS, TUNNEL_TEXTS } from './bridge-texts.js';
import { BridgeDriver } from './bridge.driver.js';
import { bridgeSettings } from '../config/bridge-settings.js';
import { bridgeFlows } from '../other-firewalls/network-flows.js';

export const BRIDGE: NetworkType = {
  ...INCUS_NETWORK_TYPES.bridge,
  title: 'Bridge networks',
  guide: { label: 'Bridge', summary: 'A private network on each host, with DHCP and DNS.', manual: 'networks/networks' },
  capabilities: {
    hostInterface: 'own',
    exclusiveParent: false,
    routedBy: 'host',
    canBeUplink: true,
    spansMembers: false,
    allowedInProjects: false,
    appliesAfterCommit: false,
    portsInDatabase: false,
    namedAclSubjects: false,
    forwards: { scope: 'member', snat: true, portRanges: true },
    loadBalancers: false,
    peering: false,
  },
  keys: {
    checks: { ...BRIDGE_RULES, ...keysBelow('bgp.peers', BGP_PEER_RULES), ...keysBelow('tunnel', TUNNEL_RULES) },
    texts: { ...BRIDGE_TEXTS, ...keysBelow('bgp.peers', BGP_PEER_TEXTS), ...keysBelow('tunnel', TUNNEL_TEXTS) },
  },
  flows: ({ name, config, forwards }) => bridgeFlows(name, bridgeSettings(name, config), forwards),
  externalInterfaces: externalInterfaceNames,
  createDriver: (context) => new BridgeDriver(context),
};
