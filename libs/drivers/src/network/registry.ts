import { declareNetworkType } from '@incus/api/networks/network-types.js';
import { listed } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { invalid } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { BRIDGE } from './bridge/bridge.type.js';
import { FakeNetworkDriver, FakeParentDriver } from './fake/fake.driver.js';
import { FakeMeshDriver } from './fake/fake-mesh.driver.js';
import { SUBNETS_KEY } from './mesh/mesh-rules.js';
import { MESH } from './mesh/mesh.type.js';
import type { NetworkCapabilities, NetworkType } from './network-type.js';
import { OVN } from './ovn/ovn.type.js';
import { MACVLAN, PHYSICAL, SRIOV } from './parent/parent.type.js';
import { type KeyRules } from '@incus/api/values/key-rules.js';
import { because } from '@incus/base/refusal.js';

const types = new Map<string, NetworkType>();

/** Adds a network type. Call it before the daemon starts, which creates the drivers. @returns Removes the type again, for tests. */
export function registerNetworkType(type: NetworkType): () => void {
  invariant(!types.has(type.name), 'a network type is registered once');
  const undeclare = declareNetworkType(type);
  types.set(type.name, type);
  return () => {
    types.delete(type.name);
    undeclare();
  };
}

registerNetworkType({ ...BRIDGE, createFakeDriver: () => new FakeNetworkDriver() });
registerNetworkType(OVN);
registerNetworkType({ ...MESH, createFakeDriver: ({ mesh }) => new FakeMeshDriver(mesh) });
registerNetworkType({ ...PHYSICAL, createFakeDriver: ({ networksDir }) => new FakeParentDriver('physical', networksDir) });
registerNetworkType({ ...MACVLAN, createFakeDriver: ({ networksDir }) => new FakeParentDriver('macvlan', networksDir) });
registerNetworkType({ ...SRIOV, createFakeDriver: ({ networksDir }) => new FakeParentDriver('sriov', networksDir) });

/** All types, in the order of their registration. */
export const networkTypes = (): NetworkType[] => [...types.values()];

export const findNetworkType = (name: string): NetworkType | undefined => types.get(name);

/** @throws Fault `invalid` */
export function getNetworkType(name: string): NetworkType {
  const type = types.get(name);
  if (type === undefined)
    throw invalid('Unknown driver', because('invalid-value', 'type', { label: `Use one of these types: ${[...types.keys()].join(', ')}` }));
  return type;
}

export const capabilitiesOf = ({ type }: { readonly type: string }): NetworkCapabilities => getNetworkType(type).capabilities;

/** The type of a network whose request names none. A shared project has subnets for meshes, and no uplink for OVN. */
export function defaultNetworkType(isDefaultProject: boolean, project: ConfigMap): string {
  if (isDefaultProject) return BRIDGE.name;
  const isGranted = (key: string): boolean => listed(project, key).length > 0;
  return (isGranted(SUBNETS_KEY) && !isGranted('restricted.networks.uplinks') ? MESH : OVN).name;
}

/** Empty for an unknown type. */
export const networkRules = (type: string): KeyRules => networkTypes().find(({ name }) => name === type)?.keys.checks ?? {};
