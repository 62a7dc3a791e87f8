/**
 * Addresses that guests give themselves, such as that of keepalived. The bridge answers ARP and neighbour solicitations from any entry
 * of the host, however old, and then sends the request to no other member. The kernel keeps an unused entry for ever, so after such an
 * address has moved, only the deletion of the entry lets anyone find its new owner.
 */
import type { Neighbour } from '../../host/helpers/host-monitor.js';
import { changeEntries, ipShow } from '../../host/network/ip.js';
import { contains, parseIp } from '../addresses/ip-address.js';
import type { MeshPort } from '../config/mesh-spec.js';
import { addressesOf, type MeshPlan } from './mesh-plan.js';

/** By MAC address. */
type Ports = ReadonlyMap<string, MeshPort>;

/** Whether it is an address of the network that the database has not given to this NIC. */
export function isFurtherAddress({ settings }: MeshPlan, ports: Ports, { address, hwaddr }: Omit<Neighbour, 'link'>): boolean {
  const port = ports.get(hwaddr);
  if (port !== undefined && addressesOf(port).includes(address)) return false;
  const ip = parseIp(address);
  return ip !== undefined && [settings.ipv4, settings.ipv6].some((family) => family !== undefined && contains(family.subnet, ip));
}

/** Deletes the entries of further addresses that are no longer confirmed. Hold the bridge's lock: a port may take an address. @throws Fault */
export async function dropUnconfirmed(plan: MeshPlan, ports: Ports): Promise<void> {
  const [entries = []] = (await ipShow([`neigh show dev ${plan.bridge} nud stale nud delay nud probe`])) as {
    dst: string;
    lladdr?: string;
  }[][];
  const further = entries.filter(({ dst, lladdr = '' }) => isFurtherAddress(plan, ports, { address: dst, hwaddr: lladdr }));
  await changeEntries(
    'ip',
    further.map(({ dst }) => `neigh del ${dst} dev ${plan.bridge}`),
  );
}
