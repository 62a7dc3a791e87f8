/**
 * Drops what clients send to instances for the time of an update. A TCP client repeats it, and so waits.
 * The rules of bridges use no connection tracking, which not every kernel has there. They stop new connections, so the instances restart.
 */
import { type PortRange, portRangeText } from '@incus/api/values/port-range.js';
import { listNft } from '../../host/network/nft.js';
import { formatIp, type IpAddress } from '../addresses/ip-address.js';
import { chain, dropChains, NFT_TABLE } from './nft-network.js';
import { ownRules } from './own-rules.js';

const RELAYS = 'gated_relays';
const ROUTED = 'gated_routed';
/** A daemon of release 0.5.0 that was killed during an update leaves it. */
const FORMER = 'gated_nat';
const SENT = 'gated_sent';
const ARRIVING = 'gated_arriving';
/** The UDP requests of closed NICs, whose answers pass. */
const REQUESTS = 'gated_requests';
const OWNER = 'the instances that are being updated';

const ADD_REQUESTS = `add set bridge ${NFT_TABLE} ${REQUESTS} { type ether_addr . inet_service . inet_service; flags dynamic,timeout; timeout 30s; size 65535; }`;
const RESET = [...dropChains('inet', [RELAYS, ROUTED, FORMER]), ...dropChains('bridge', [SENT, ARRIVING]), ADD_REQUESTS];
const CLEAR = [...RESET, `delete set bridge ${NFT_TABLE} ${REQUESTS}\n`].join('\n');

export interface GatedPorts extends PortRange {
  readonly protocol: 'tcp' | 'udp';
  /** Undefined: all addresses of the host. */
  readonly address: IpAddress | undefined;
}

/** The instances of one update. They reach each other, and get answers to their own requests. */
export interface GatedTraffic {
  /** Where their relays listen. */
  readonly relays: readonly GatedPorts[];
  /** The MAC addresses of their NICs. */
  readonly hwaddrs: readonly string[];
}

/** A routed packet loses its MAC address, so it carries this traffic class. The packet marks belong to other rules. */
const classOf = (gate: number): string => `6761:${(gate + 1).toString(16)}`;

const setOf = (hwaddrs: readonly string[]): string => `{ ${[...new Set(hwaddrs)].join(', ')} }`;

function relayRules({ relays, hwaddrs }: GatedTraffic): string[] {
  return relays.flatMap((ports) => {
    const { address, protocol } = ports;
    const to = address === undefined ? '' : `${address.family === 4 ? 'ip' : 'ip6'} daddr ${formatIp(address)} `;
    const match = `${to}${protocol} dport ${portRangeText(ports)}`;
    return [...(hwaddrs.length === 0 ? [] : [`${match} ether saddr ${setOf(hwaddrs)} accept`]), `${match} drop`];
  });
}

function arrivingRules(nics: string, gate: number): string[] {
  return [
    `ether saddr ${nics} accept`,
    `meta priority ${classOf(gate)} accept`,
    'tcp flags & (syn | ack) == syn drop',
    'meta l4proto { udp, sctp } drop',
  ].map((rule) => `ether daddr ${nics} ${rule}`);
}

/** @param untilSeconds The Unix time at which the rules end by themselves. @returns Empty if there is nothing to drop. */
export function gateScript(gates: readonly GatedTraffic[], untilSeconds: number): string {
  const ofRelays = gates.flatMap(relayRules);
  const nics = gates.filter(({ hwaddrs }) => hwaddrs.length > 0).map(({ hwaddrs }) => setOf(hwaddrs));
  if (ofRelays.length + nics.length === 0) return '';
  const end = `meta time > ${untilSeconds} accept`;
  const routed = nics.map((set, gate) => `ether saddr ${set} meta priority set ${classOf(gate)}`);
  const sent = nics.map((set) => `ether saddr ${set} meta l4proto udp update @${REQUESTS} { ether saddr . udp sport . udp dport }`);
  const answers = [`ether daddr . udp dport . udp sport @${REQUESTS} accept`, 'udp dport { 68, 546 } accept'];
  return [
    ...RESET,
    `table inet ${NFT_TABLE} {`,
    ...chain(RELAYS, 'filter hook input priority 0', [end, 'ct direction reply accept', ...ofRelays]),
    ...chain(ROUTED, 'filter hook forward priority 0', [end, ...routed]),
    '}',
    `table bridge ${NFT_TABLE} {`,
    ...chain(SENT, 'filter hook prerouting priority 0', [end, ...sent]),
    ...chain(ARRIVING, 'filter hook postrouting priority 0', [end, ...answers, ...nics.flatMap(arrivingRules)]),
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
