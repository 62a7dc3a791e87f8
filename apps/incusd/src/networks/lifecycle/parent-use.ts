import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { listNetworks, type NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { View } from '@incus/db/store/store.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import { existsSync } from '@incus/drivers/host/lanes/blocking.js';

/** Whether two networks conflict. A network without a VLAN takes the whole interface. */
const sharesInterface = (a: ConfigMap, b: ConfigMap): boolean =>
  a['parent'] === b['parent'] && (!a['vlan'] || !b['vlan'] || a['vlan'] === b['vlan']);

/**
 * Checks that no other network uses an exclusive parent on a member. A parent that is a bridge here may be shared.
 * @throws Fault `invalid`
 */
export function requireFreeParent(
  view: View,
  member: string,
  { project, name, type, config }: Omit<NetworkRecord, 'id' | 'state' | 'members' | 'description'>,
): void {
  if (!capabilitiesOf({ type }).exclusiveParent || config['parent'] === 'none' || existsSync(`/sys/class/net/${config['parent']}/bridge`))
    return;
  const others = listNetworks(view, member, undefined).filter((other) => other.project !== project || other.name !== name);
  if (others.some((other) => other.members.some((one) => one.name === member) && sharesInterface(other.config, config)))
    throw invalid(`Parent interface ${quote(config['parent'] ?? '')} in use by another network`);
}
