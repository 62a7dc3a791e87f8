/** The networks and ACLs that a NIC names. Other devices name none. */
import type { ConfigMap } from '../values/config-map.js';
import { listItems } from '../values/go-text.js';

/** A `parent` may also be an interface that is not a managed network. */
export const networkOfNic = (device: ConfigMap): string | undefined =>
  (device['type'] === 'nic' && (device['network'] || device['parent'])) || undefined;

export const aclsOfNic = (device: ConfigMap): string[] => (device['type'] === 'nic' ? listItems(device['security.acls']) : []);

export function withNetwork(device: ConfigMap, rename: (name: string) => string): ConfigMap {
  const name = networkOfNic(device);
  return name === undefined ? device : { ...device, [device['network'] ? 'network' : 'parent']: rename(name) };
}

export function withAcls(device: ConfigMap, rename: (name: string) => string): ConfigMap {
  const acls = aclsOfNic(device);
  const renamed = acls.map(rename);
  return renamed.every((name, at) => name === acls[at]) ? device : { ...device, 'security.acls': renamed.join(',') };
}
