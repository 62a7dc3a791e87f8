import { networkInterfaces } from 'node:os';
import { Fault } from '@incus/base/fault.js';
import { parseIp, sameIp } from '../addresses/ip-address.js';
import { readFile } from '../../host/lanes/files.js';

/** The overhead of a Geneve tunnel per packet, by the address family of the underlay. */
const TUNNEL_BYTES = { 4: 58, 6: 78 } as const;

/** The MTU that fits through the tunnels between members. @param tunnelAddress This host's tunnel address. @throws Fault `internal` */
export async function tunnelMtu(tunnelAddress: string): Promise<number> {
  const address = parseIp(tunnelAddress);
  const found = Object.entries(networkInterfaces()).find(([, addresses]) =>
    (addresses ?? []).some((one) => {
      const other = parseIp(one.address.split('%')[0] ?? '');
      return address !== undefined && other !== undefined && sameIp(address, other);
    }),
  );
  if (address === undefined || found === undefined)
    throw new Fault(
      'internal',
      `No interface of this server has the address "${tunnelAddress}" that Open vSwitch uses for tunnels (ovn-encap-ip)`,
    );
  const mtu = Number(await readFile(`/sys/class/net/${found[0]}/mtu`, 'utf8'));
  const overhead = TUNNEL_BYTES[address.family];
  return mtu >= 1500 + overhead ? 1500 : 1500 - overhead;
}
