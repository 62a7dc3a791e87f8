/** Drops what clients send to published ports and through NAT, for the time of an update. A TCP client repeats it, and so waits. */
import { type PortRange, portRangeText } from '@incus/api/values/port-range.js';
import { listNft } from '../../host/network/nft.js';
import { formatCidr, formatIp, type IpAddress, type IpFamily, type IpInterface } from '../addresses/ip-address.js';
import { chain, dropChains, NFT_TABLE } from './nft-network.js';
import { ownRules } from './own-rules.js';

const [RELAYS, NAT] = ['gated_relays', 'gated_nat'];
const OWNER = 'the stacks that are being updated';
const CLEAR = `${dropChains('inet', [RELAYS, NAT]).join('\n')}\n`;

export interface GatedPorts extends PortRange {
  readonly protocol: 'tcp' | 'udp';
  /** Undefined: all addresses of the host. */
  readonly address: IpAddress | undefined;
}

export interface GatedTraffic {
  /** Where the relays of an instance listen. */
  readonly relays: readonly GatedPorts[];
  /** Of its NICs. Forwards, load balancers and proxies with NAT lead there. */
  readonly addresses: readonly IpAddress[];
  /** Of its networks. Their guests pass, because the trial may need that. */
  readonly subnets: readonly IpInterface[];
}

const word = (family: IpFamily): string => (family === 4 ? 'ip' : 'ip6');

const toAddress = (address: IpAddress): string => `${word(address.family)} daddr ${formatIp(address)}`;

function dropping(match: string, to: IpAddress | undefined, subnets: readonly IpInterface[]): string[] {
  const rule = to === undefined ? match : `${toAddress(to)} ${match}`;
  const passing = subnets
    .filter(({ address }) => to === undefined || address.family === to.family)
    .map((subnet) => `${rule} ${word(subnet.address.family)} saddr ${formatCidr(subnet)} fib saddr type != local accept`);
  return [...passing, `${rule} drop`];
}

/** @param untilSeconds The Unix time at which the rules end by themselves. @returns Empty if there is nothing to drop. */
export function gateScript(all: readonly GatedTraffic[], untilSeconds: number): string {
  const ofRelays = all.flatMap(({ relays, subnets }) =>
    relays.flatMap((ports) => dropping(`${ports.protocol} dport ${portRangeText(ports)}`, ports.address, subnets)),
  );
  const ofNat = all.flatMap(({ addresses, subnets }) => addresses.flatMap((address) => dropping('ct status dnat', address, subnets)));
  if (ofRelays.length + ofNat.length === 0) return '';
  const first = [`meta time > ${untilSeconds} accept`, 'ct direction reply accept'];
  return [
    `${CLEAR}table inet ${NFT_TABLE} {`,
    ...chain(RELAYS, 'filter hook input priority 0', [...first, ...ofRelays]),
    ...chain(NAT, 'filter hook postrouting priority 0', [...first, ...ofNat]),
    '}\n',
  ].join('\n');
}

/** @throws Fault */
export const writeGates = (script: string): Promise<void> =>
  script === '' ? ownRules.remove([OWNER], CLEAR) : ownRules.write({ owner: OWNER, script });

/** Whether an earlier daemon has left rules. False on a host without nftables. */
export const hasGateRules = (): Promise<boolean> =>
  listNft(['chain', 'inet', NFT_TABLE, RELAYS]).then(
    () => true,
    () => false,
  );
