import { MESH_NETWORK_TYPE } from '@incus/api/networks/network-types.js';
import type { NetworkType } from '../network-type.js';
import { MESH_RULES, MESH_TEXTS } from './mesh-rules.js';
import { MeshDriver } from './mesh.driver.js';
import { meshFlows } from './mesh-flows.js';

export const MESH: NetworkType = {
  ...MESH_NETWORK_TYPE,
  title: 'Mesh networks',
  guide: {
    label: 'Mesh',
    summary: 'One private, encrypted network across all members, with DHCP and DNS. It needs only UDP port 51849 between them.',
    manual: 'networks/mesh',
  },
  capabilities: {
    hostInterface: 'own',
    exclusiveParent: false,
    routedBy: 'host',
    canBeUplink: false,
    spansMembers: true,
    allowedInProjects: true,
    appliesAfterCommit: false,
    portsInDatabase: true,
    namedAclSubjects: false,
    forwards: { scope: 'cluster', snat: false, portRanges: true },
    loadBalancers: true,
    peering: false,
  },
  keys: { checks: MESH_RULES, texts: MESH_TEXTS },
  flows: meshFlows,
  externalInterfaces: () => [],
  createDriver: (context) => new MeshDriver(context),
};
