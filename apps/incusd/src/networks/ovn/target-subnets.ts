import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { listNetworkForwards } from '@incus/db/repositories/networks/network-forwards.repository.js';
import { listLoadBalancers } from '@incus/db/repositories/networks/network-load-balancers.repository.js';
import type { NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { View } from '@incus/db/store/store.js';
import { contains, parseIp } from '@incus/drivers/network/addresses/ip-address.js';
import { subnetsOf } from '@incus/drivers/network/ovn/ovn-addresses.js';

/**
 * Checks that the targets of a network's forwards and load balancers are still in its subnets.
 * @throws Fault `invalid`, with Incus' message
 */
export function requireTargets(view: View, { id, config }: Pick<NetworkRecord, 'id' | 'config'>): void {
  const subnets = subnetsOf(config);
  const require = (what: string, address: string): void => {
    const target = parseIp(address);
    if (target === undefined || subnets.some(({ gateway }) => contains(gateway, target))) return;
    throw invalid(`${what} address ${quote(address)} that is not within the network subnet`);
  };
  for (const forward of listNetworkForwards(view, id)) {
    const name = `Network forward for ${quote(forward.listenAddress)}`;
    require(`${name} has a default target`, forward.config['target_address'] ?? '');
    for (const port of forward.ports) require(`${name} has a port target`, port.target_address);
  }
  for (const { listenAddress, backends } of listLoadBalancers(view, id))
    for (const backend of backends)
      require(`Network load balancer for ${quote(listenAddress)} has a backend target`, backend.target_address);
}
