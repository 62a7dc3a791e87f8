import { listNetworkForwards } from '@incus/db/repositories/networks/network-forwards.repository.js';
import { listLoadBalancers } from '@incus/db/repositories/networks/network-load-balancers.repository.js';
import type { View } from '@incus/db/store/store.js';
import { targetsOf } from '@incus/drivers/network/firewall/forward-rules.js';

/** The target addresses of each listen address of a network. */
export const targetsByListener = (view: View, network: number): Map<string, string[]> =>
  new Map([
    ...listNetworkForwards(view, network).map((one) => [one.listenAddress, targetsOf(one).filter(Boolean)] as const),
    ...listLoadBalancers(view, network).map((one) => [one.listenAddress, one.backends.map((backend) => backend.target_address)] as const),
  ]);
