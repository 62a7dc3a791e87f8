import { invalid } from '@incus/base/fault.js';
import { joinHostPort } from '@incus/base/host-port.js';
import { type PortRange, portRangeText } from '@incus/api/values/port-range.js';
import { ipBatch } from '../../host/network/ip.js';
import { readSysctl } from '../../host/network/sysctl.js';
import { parseIp } from '../../network/addresses/ip-address.js';
import { BRIDGES, chain, dropChains, NFT_TABLE } from '../../network/firewall/nft-network.js';
import { ownRules } from '../../network/firewall/own-rules.js';
import type { NatProxy } from '../spec/proxy.js';
import { canonicalValue } from '../../network/addresses/canonical-values.js';
import { existsSync } from '../../host/lanes/blocking.js';

/** Runs of consecutive ports, in the order given. */
function rangesOf(ports: readonly number[]): PortRange[] {
  const ranges: { first: number; last: number }[] = [];
  for (const port of ports) {
    const open = ranges.at(-1);
    if (open !== undefined && open.last + 1 === port) open.last = port;
    else ranges.push({ first: port, last: port });
  }
  return ranges;
}

function chainNames(key: string, device: string): string[] {
  if (!/^[-_a-zA-Z0-9./]+$/.test(device)) throw invalid(`Device name ${JSON.stringify(device)} cannot be used with NAT`);
  return ['prert', 'out', 'pstrt'].map((hook) => `${hook}.${key}.${device}`);
}

/** Matches packets to the listen address. A wildcard matches every address of the host except loopback. */
function listening({ family, listenAddress }: NatProxy, from: 'elsewhere' | 'host'): string {
  const word = family === 4 ? 'ip' : 'ip6';
  if (parseIp(listenAddress)?.value !== 0n) return `${word} daddr ${listenAddress}`;
  const origin = from === 'elsewhere' ? `meta nfproto ipv${family}` : `${word} daddr != ${family === 4 ? '127.0.0.0/8' : '::1'}`;
  return `${origin} fib daddr type local`;
}

/** Ports that keep their number share a rule, and so do ports with the same target port. */
function destinationRules(proxy: NatProxy, from: 'elsewhere' | 'host'): string[] {
  const { protocol, family, listenPorts, targetAddress, targetPorts } = proxy;
  const word = family === 4 ? 'ip' : 'ip6';
  const match = listening(proxy, from);
  const rule = (ports: string, target: string): string => `${match} ${protocol} dport ${ports} dnat ${word} to ${target}`;
  const withPort = (port: number | undefined): string => joinHostPort(targetAddress, String(port));
  if (targetPorts.length === 1) return rangesOf(listenPorts).map((range) => rule(portRangeText(range), withPort(targetPorts[0])));
  const kept: number[] = [];
  const moved: string[] = [];
  listenPorts.forEach((port, index) => {
    if (port === targetPorts[index]) kept.push(port);
    else moved.push(rule(String(port), withPort(targetPorts[index])));
  });
  return [...rangesOf(kept).map((range) => rule(portRangeText(range), targetAddress)), ...moved];
}

/** Writes all rules of one proxy in one transaction. Hairpin traffic from the instance to itself is masqueraded. */
export function natRuleset(key: string, given: NatProxy): string {
  const proxy = { ...given, listenAddress: canonicalValue(given.listenAddress), targetAddress: canonicalValue(given.targetAddress) };
  const [prerouting = '', output = '', postrouting = ''] = chainNames(key, proxy.device);
  if (proxy.isOutsideOnly) {
    const rules = destinationRules(proxy, 'elsewhere').map((rule) => `iifname != @${BRIDGES} ${rule}`);
    return [
      ...dropChains('inet', chainNames(key, proxy.device)),
      `add set inet ${NFT_TABLE} ${BRIDGES} { type ifname; }`,
      `table inet ${NFT_TABLE} {`,
      ...chain(prerouting, 'nat hook prerouting priority -100', rules),
      '}\n',
    ].join('\n');
  }
  const word = proxy.family === 4 ? 'ip' : 'ip6';
  const sources = rangesOf(proxy.targetPorts).map(
    (range) =>
      `${word} saddr ${proxy.targetAddress} ${word} daddr ${proxy.targetAddress} ${proxy.protocol} dport ${portRangeText(range)} masquerade`,
  );
  return [
    ...dropChains('inet', chainNames(key, proxy.device)),
    `table inet ${NFT_TABLE} {`,
    ...chain(prerouting, 'nat hook prerouting priority -100', destinationRules(proxy, 'elsewhere')),
    ...chain(output, 'nat hook output priority -100', destinationRules(proxy, 'host')),
    ...chain(postrouting, 'nat hook postrouting priority 100', sources),
    '}\n',
  ].join('\n');
}

export const natOwner = (key: string, device: string): string => `proxy "${device}" of "${key}"`;

export async function addNat(key: string, proxy: NatProxy): Promise<void> {
  // Where bridged packets pass the firewall, neighbours reach the proxy only if the bridge sends them back where they came from.
  const isFiltered = (await readSysctl(`net/bridge/bridge-nf-call-${proxy.family === 4 ? 'iptables' : 'ip6tables'}`)) === '1';
  const isBridged = proxy.hostName !== '' && existsSync(`/sys/class/net/${proxy.hostName}/brport`);
  if (isFiltered && isBridged && !proxy.isOutsideOnly) await ipBatch([`link set ${proxy.hostName} type bridge_slave hairpin on`]);
  await ownRules.write({ owner: natOwner(key, proxy.device), script: natRuleset(key, proxy) });
}

/** Does nothing if there are no rules. */
export async function removeNat(key: string, device: string): Promise<void> {
  await ownRules.remove([natOwner(key, device)], `${dropChains('inet', chainNames(key, device)).join('\n')}\n`);
}
