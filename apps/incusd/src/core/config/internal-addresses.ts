import { splitHostPort } from '@incus/base/host-port.js';
import { listItems } from '@incus/api/values/go-text.js';
import { listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import { networkAddresses } from '@incus/db/repositories/networks/egress.repository.js';
import { serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { internalSubnets } from '@incus/drivers/network/addresses/internal-addresses.js';

const FLOATING_KEYS = ['core.https_floating_address', 'ingress.floating_address'];

/** What a restricted project reaches only with a grant: private addresses, this host and its LANs, the members and managed networks. */
export function internalAddresses(store: Store): string[] {
  const config = serverConfigNow(store);
  const stored = store.readNow((view) => [...listNodes(view).map(({ address }) => splitHostPort(address).host), ...networkAddresses(view)]);
  return internalSubnets([...stored, ...FLOATING_KEYS.flatMap((key) => listItems(config[key]))]);
}
