import { type OvsdbRemote, withOvsdb } from '../../ovsdb/ovsdb-connection.js';

/**
 * With `l3only`, a router learns the MAC addresses of instances by ARP and NDP, and OVN never expires them. This deletes those that would
 * send the traffic for a NIC's addresses to their former owner. @throws Fault `unavailable`
 */
export async function forgetFormerOwners(
  southbound: OvsdbRemote,
  routerPort: string,
  { hwaddr, addresses }: { readonly hwaddr: string; readonly addresses: readonly string[] },
): Promise<void> {
  const deletions = addresses.map((address) => ({
    op: 'delete',
    table: 'MAC_Binding',
    where: [
      ['logical_port', '==', routerPort],
      ['ip', '==', address],
      ['mac', '!=', hwaddr.toLowerCase()],
    ],
  }));
  await withOvsdb(southbound, (connection) => connection.transact('OVN_Southbound', deletions));
}
