import { networkOwnerOf } from '@incus/api/instances/oci-network.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { listStoragePools } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { networkFacts } from '../../../networks/nics/network-facts.js';

/** The host itself claims the addresses of these NICs for as long as the guest exists. */
const ANSWERED_BY_HOST = ['routed', 'ipvlan', 'ovn'];

/** Whether a different member can start the instance while its guest here is only frozen. Otherwise the fence has to kill it. */
export function isFreezable(view: View, { project, nodeId, expandedConfig, expandedDevices }: InstanceRecord): boolean {
  const sharedPools = listStoragePools(view, nodeId).flatMap((pool) => (isSharedPool(pool) ? [pool.name] : []));
  const isInTheWay = ({ type, pool = '', source = '', network, nictype }: ConfigMap): boolean => {
    // A frozen guest keeps its locks on shared storage, and its unwritten data.
    if (type === 'disk') return sharedPools.includes(pool) || /^ceph(fs)?:/.test(source);
    return type === 'nic' && ANSWERED_BY_HOST.includes((network ? networkFacts(view, project, network)?.type : nictype) ?? '');
  };
  // The fence would mute the NICs of the owner.
  return networkOwnerOf(expandedConfig) === undefined && !Object.values(expandedDevices).some(isInTheWay);
}
