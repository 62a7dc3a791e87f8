/** A relay connects from within the guest, where no ACL sees it. So the ingress rules judge its clients at the host's port. */
import { listItems } from '@incus/api/values/go-text.js';
import { joinPortRanges, portRangeText } from '@incus/api/values/port-range.js';
import { canonicalValue } from '../addresses/canonical-values.js';
import { formatIp, parseIp, parseSubnet, spanOf } from '../addresses/ip-address.js';
import { parsePorts } from '../addresses/port-ranges.js';
import { aclLinesFor, type AclPolicy, type AclRule, subjectFamily } from './acl-rules.js';

export interface RelayedPorts {
  readonly protocol: 'tcp' | 'udp';
  readonly listenAddress: string;
  readonly listenPorts: readonly number[];
  /** One port, or one for each listen port. */
  readonly targetPorts: readonly number[];
}

/** Where the guest may be: for each family its address, or the subnet of its network if DHCP chooses. */
type Places = readonly string[];

const spansOf = (subjects: readonly string[]) =>
  subjects.flatMap((subject) => {
    const [first, last = first] = canonicalValue(subject).split('-').map(parseSubnet);
    return first === undefined || last === undefined ? [] : [{ first: spanOf(first).first, last: spanOf(last).last }];
  });

/** In doubt a rule refuses, and does not allow. */
function isForGuest({ rule }: AclRule, places: Places): boolean {
  const named = spansOf(listItems(rule.destination));
  if (named.length === 0) return true;
  const own = spansOf(places);
  if (rule.action.startsWith('allow'))
    return own.some((place) => named.some(({ first, last }) => first <= place.first && place.last <= last));
  return own.length === 0 || own.some((place) => named.some(({ first, last }) => first <= place.last && place.first <= last));
}

function linesOf({ protocol, listenAddress, listenPorts, targetPorts }: RelayedPorts, acl: AclRule): string[] {
  const named = parsePorts(acl.rule.destination_port || '1-65535');
  if ((acl.rule.protocol || protocol) !== protocol || typeof named === 'string') return [];
  const isNamed = (target: number): boolean => named.some(({ first, last }) => first <= target && target <= last);
  const ports = listenPorts.filter((port, index) => isNamed(targetPorts[index] ?? targetPorts[0] ?? port));
  if (ports.length === 0) return [];
  const ranges = joinPortRanges(ports.toSorted((a, b) => a - b).map((port) => ({ first: port, last: port })));
  // A relay on a wildcard takes both families.
  const address = parseIp(listenAddress)?.value === 0n ? undefined : parseIp(listenAddress);
  const sources = listItems(acl.rule.source).filter((subject) => address === undefined || subjectFamily(subject) === address.family);
  if (acl.rule.source && sources.length === 0) return [];
  const at = address === undefined ? '' : `${address.family === 4 ? 'ip' : 'ip6'} daddr ${formatIp(address)} `;
  const rule = { ...acl.rule, source: sources.join(','), destination: '', destination_port: '' };
  return aclLinesFor(`${at}${protocol} dport { ${ranges.map(portRangeText).join(', ')} }`, { ...acl, rule });
}

/** The rules of an input chain. @param policy With addresses in place of address sets. */
export function relayAclRules(relays: readonly RelayedPorts[], { rules, defaults }: AclPolicy, places: Places): string[] {
  const ingress = [...rules, ...defaults].filter((acl) => acl.direction === 'ingress' && isForGuest(acl, places));
  return relays.flatMap((relay) => ingress.flatMap((acl) => linesOf(relay, acl)));
}
