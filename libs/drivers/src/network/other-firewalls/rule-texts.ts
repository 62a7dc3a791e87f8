/** A flow in the language of each firewall. All names and addresses pass a check here, because a bad line keeps a firewall from loading. */
import { quote } from '@incus/api/values/go-text.js';
import { portRangeText } from '@incus/api/values/port-range.js';
import { invalid } from '@incus/base/fault.js';
import { formatCidr, networkOf, parseSubnet } from '../addresses/ip-address.js';
import type { Flow } from './flow.js';

export const isPlainLinkName = (name: string): boolean => /^[\w.-]{1,15}$|^[\w.-]{1,14}\*$/.test(name);

/** @throws Fault `invalid` */
export function linkText(name: string, wildcard: '+' | '*' = '+'): string {
  if (!isPlainLinkName(name)) throw invalid(`A firewall rule cannot name the interface ${quote(name)}`);
  return name.replace('*', wildcard);
}

/** @throws Fault `invalid` */
export function subnetText(text: string, { family }: Flow): string {
  const subnet = parseSubnet(text);
  if (subnet?.address.family !== family) throw invalid(`A firewall rule for IPv${family} cannot name the address ${quote(text)}`);
  return formatCidr(networkOf(subnet));
}

const option = (name: string, value: string | undefined): string[] => (value === undefined ? [] : [name, value]);

/** One rule serves all that the daemon's own DNAT sends to an interface. */
const widened = (flow: Flow): Flow => (flow.state === 'dnat' ? { ...flow, protocol: undefined, ports: undefined } : flow);

const IPTABLES_STATES: Partial<Record<Flow['state'], string>> = { established: 'RELATED,ESTABLISHED', dnat: 'DNAT' };

/** In the order of `iptables-save`. */
export function iptablesMatch(flow: Flow): string {
  const { source, destination, iif, oif, protocol, ports, state } = widened(flow);
  return [
    ...option('-s', source && subnetText(source, flow)),
    ...option('-d', destination && subnetText(destination, flow)),
    ...option('-i', iif && linkText(iif)),
    ...option('-o', oif && linkText(oif)),
    // Other names need /etc/protocols.
    ...option('-p', protocol === 'gre' ? '47' : protocol),
    ...option('--dport', ports && portRangeText(ports).replace('-', ':')),
    ...option('-m conntrack --ctstate', IPTABLES_STATES[state]),
  ].join(' ');
}

const NFT_STATES: Partial<Record<Flow['state'], string>> = { established: 'state related,established', dnat: 'status dnat' };

export function nftMatch(flow: Flow): string {
  const { source, destination, iif, oif, protocol, ports, state, family } = widened(flow);
  const ip = family === 4 ? 'ip' : 'ip6';
  return [
    ...option('iifname', iif && `"${linkText(iif, '*')}"`),
    ...option('oifname', oif && `"${linkText(oif, '*')}"`),
    ...option(`${ip} saddr`, source && subnetText(source, flow)),
    ...option(`${ip} daddr`, destination && subnetText(destination, flow)),
    ...(ports === undefined ? option('meta l4proto', protocol) : [`${protocol} dport ${portRangeText(ports)}`]),
    ...option('ct', NFT_STATES[state]),
  ].join(' ');
}

/** What follows `ufw allow` or `ufw route allow`. */
export function ufwMatch(flow: Flow): string {
  const { source, destination, iif, oif, protocol, hook } = flow;
  const ports = flow.ports && portRangeText(flow.ports).replace('-', ':');
  const links = [...option('in on', iif && linkText(iif)), ...option('out on', oif && linkText(oif))];
  const direction = links.length === 0 && hook === 'output' ? ['out'] : links;
  if (links.length === 0 && !source && !destination && ports !== undefined) return [...direction, `${ports}/${protocol}`].join(' ');
  return [
    ...direction,
    ...option('from', source && subnetText(source, flow)),
    ...option('to', destination === undefined ? protocol && 'any' : subnetText(destination, flow)),
    ...option('port', ports),
    ...option('proto', protocol),
  ].join(' ');
}

/** A rich rule of firewalld, as `firewall-cmd` lists it and as its files have it. It cannot name interfaces. */
export function richRule(flow: Flow): { readonly text: string; readonly xml: string } {
  const { source, destination, protocol, ports, family } = flow;
  const elements = [
    source && `source address="${subnetText(source, flow)}"`,
    destination && `destination address="${subnetText(destination, flow)}"`,
    protocol && (ports === undefined ? `protocol value="${protocol}"` : `port port="${portRangeText(ports)}" protocol="${protocol}"`),
    'accept',
  ].filter((element) => element !== undefined);
  const head = `rule family="ipv${family}"`;
  return { text: [head, ...elements].join(' '), xml: `<${head}>${elements.map((element) => `<${element}/>`).join('')}</rule>` };
}
