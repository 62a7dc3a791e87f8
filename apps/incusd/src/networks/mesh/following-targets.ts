/** A target is stored as an address, but means the NIC that has it. These keep it so when the NIC gets a different address. */
import { listNetworkForwards, retargetNetworkForward } from '@incus/db/repositories/networks/network-forwards.repository.js';
import { listLoadBalancers, updateLoadBalancer } from '@incus/db/repositories/networks/network-load-balancers.repository.js';
import type { Tx } from '@incus/db/store/store.js';
import { canonicalValue } from '@incus/drivers/network/addresses/canonical-values.js';
import { targetsOf } from '@incus/drivers/network/firewall/forward-rules.js';

/** New addresses by the former ones, in one network. */
export type Renumbered = ReadonlyMap<string, string>;

const following = <Target extends { readonly target_address?: string }>(target: Target, renumbered: Renumbered): Target => {
  const address = renumbered.get(canonicalValue(target.target_address ?? ''));
  return address === undefined ? target : { ...target, target_address: address };
};

export function renumberBackends(tx: Tx, network: number, renumbered: Renumbered): void {
  for (const balancer of listLoadBalancers(tx, network)) {
    const backends = balancer.backends.map((backend) => following(backend, renumbered));
    if (backends.some((backend, at) => backend !== balancer.backends[at])) updateLoadBalancer(tx, balancer.id, { ...balancer, backends });
  }
}

export function renumberForwards(tx: Tx, network: number, renumbered: Renumbered): void {
  for (const forward of listNetworkForwards(tx, network)) {
    if (!targetsOf(forward).some((target) => renumbered.has(canonicalValue(target)))) continue;
    const ports = forward.ports.map((port) => following(port, renumbered));
    const config = following(forward.config, renumbered);
    // The new address was a target already, and no port may have the default target.
    if (ports.some((port) => port.target_address === config['target_address'])) continue;
    retargetNetworkForward(tx, forward.id, { config, ports });
  }
}
