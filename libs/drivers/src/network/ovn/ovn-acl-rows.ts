import { isTrue, listItems } from '@incus/api/values/go-text.js';
import type { NetworkAclRule } from '@incus/api/networks/network-acl.js';
import { type AclDirection, subjectFamily } from '../firewall/acl-rules.js';
import { ovnNames, type OvnNames } from './ovn-names.js';
import type { OvnAcl, OvnNetwork, OvnPort } from './ovn-network.js';
import { nameServers, type OvnSubnet } from './ovn-addresses.js';
import { type RowName, rowName, wantedRow, type WantedRow } from './northbound-rows.js';
import { formatCidr, networkOf, parseCidr, parseIp } from '../addresses/ip-address.js';
import { canonicalValue } from '../addresses/canonical-values.js';
import { addressSetRows } from './ovn-address-sets.js';

/** The network's own rules come after those of ACLs, and before the default actions. */
const PRIORITIES: Readonly<Record<string, number>> = { drop: 500, reject: 400, allow: 300, 'allow-stateless': 300 };
const SERVICE_PRIORITY = 200;
const DEFAULT_PRIORITIES: Readonly<Record<AclDirection, number>> = { egress: 111, ingress: 100 };

const VERDICTS: Readonly<Record<string, string>> = {
  allow: 'allow-related',
  'allow-stateless': 'allow-stateless',
  drop: 'drop',
  reject: 'reject',
};

/** The ACLs of a NIC: its own, then those of the network. */
export const aclNamesOf = (network: Pick<OvnNetwork, 'config'>, port: Pick<OvnPort, 'config'>): string[] => [
  ...new Set([...listItems(port.config['security.acls']), ...listItems(network.config['security.acls'])]),
];

/** The default action, for traffic that matches no rule. A port of a different project cannot open what the network's ACLs close. */
function defaultOf(network: Pick<OvnNetwork, 'config'>, port: Pick<OvnPort, 'config' | 'project'>, direction: AclDirection): string {
  const setting = (name: string): string => {
    const key = `security.acls.default.${direction}.${name}`;
    const own = port.config[key] ?? '';
    const isOverruled = own.startsWith('allow') && port.project !== undefined && Boolean(network.config['security.acls']);
    return own === '' || isOverruled ? (network.config[key] ?? '') : own;
  };
  return `${setting('action') || 'reject'}${isTrue(setting('logged')) ? '_logged' : ''}`;
}

const ACL_INDEXES = new WeakMap<readonly OvnAcl[], ReadonlyMap<string, OvnAcl>>();

/** Built once for each list of ACLs: every subject of every rule may name one. */
function aclsByName(acls: readonly OvnAcl[]): ReadonlyMap<string, OvnAcl> {
  const index = ACL_INDEXES.get(acls) ?? new Map(acls.map((acl) => [acl.name, acl]));
  ACL_INDEXES.set(acls, index);
  return index;
}

const DIRECTIONS = ['ingress', 'egress'] as const;

const defaultGroup = (names: OvnNames, direction: AclDirection, action: string): string =>
  `${names.group}_${direction}_${action.replace('-', '_')}`;

/** The options of a NIC that decide its port groups. */
const GROUP_KEYS = [
  'security.acls',
  ...DIRECTIONS.flatMap((direction) => ['action', 'logged'].map((name) => `security.acls.default.${direction}.${name}`)),
];

/** The port groups that a NIC is in. */
export function portGroups(network: Pick<OvnNetwork, 'id' | 'config' | 'acls'>, port: OvnPort): string[] {
  const names = ovnNames(network.id);
  const lists = aclNamesOf(network, port).flatMap((name) => aclsByName(network.acls).get(name) ?? []);
  if (lists.length === 0) return [names.group];
  return [
    names.group,
    ...lists.map((acl) => names.aclGroup(acl.id)),
    ...DIRECTIONS.map((direction) => defaultGroup(names, direction, defaultOf(network, port, direction))),
  ];
}

/** The rules of the switch itself, which apply regardless of ACLs. */
export const serviceRows = (network: OvnNetwork, names: OvnNames, subnets: readonly OvnSubnet[]): WantedRow[] =>
  serviceMatches(network, names, subnets).map((match, index) =>
    wantedRow('ACL', names.row('service', index), { ...RULE, action: 'allow', priority: SERVICE_PRIORITY, match, ...logging(undefined) }),
  );

/** The port groups and rules of ACLs. */
export function groupRows(network: OvnNetwork, names: OvnNames): WantedRow[] {
  const members = new Map<string, RowName[]>([[names.group, []]]);
  const groups = new Map<string, readonly string[]>();
  for (const port of network.ports) {
    // Most NICs of a network have the same ACLs.
    const settings = GROUP_KEYS.map((key) => port.config[key]).join('\n');
    const known = groups.get(settings) ?? portGroups(network, port);
    groups.set(settings, known);
    const name = rowName('Logical_Switch_Port', port.name);
    for (const group of known) {
      const ports = members.get(group) ?? [];
      ports.push(name);
      members.set(group, ports);
    }
  }
  const lists = usedAcls(network, [network.config['security.acls'], ...network.ports.map(({ config }) => config['security.acls'])]);
  for (const acl of lists) if (!members.has(names.aclGroup(acl.id))) members.set(names.aclGroup(acl.id), []);
  const rules = new Map<string, readonly WantedRow[]>(lists.map((acl) => [names.aclGroup(acl.id), listRows(network, names, acl)]));
  for (const group of members.keys()) if (!rules.has(group)) rules.set(group, defaultRows(names, group));
  return [
    ...addressSetRows(names, lists),
    ...[...rules.values()].flat(),
    ...[...members].map(([group, ports]) =>
      wantedRow('Port_Group', group, {}, { ports, acls: (rules.get(group) ?? []).map(({ key }) => rowName('ACL', key)) }),
    ),
  ];
}

/** The rules of ACLs, without changing the ports of their groups. @param held The names of the ACLs that NICs have. */
export function ruleRows(network: OvnNetwork, held: readonly string[]): WantedRow[] {
  const names = ovnNames(network.id);
  const lists = usedAcls(network, [network.config['security.acls'], ...held]);
  const rows = lists.flatMap((acl) => {
    const rules = listRows(network, names, acl);
    const acls = rules.map(({ key }) => rowName('ACL', key));
    return [...rules, wantedRow('Port_Group', names.aclGroup(acl.id), {}, { acls })];
  });
  return [...addressSetRows(names, lists), ...rows];
}

/** The ACLs that NICs have, and the ACLs that their rules name. @param options Values of `security.acls`. */
function usedAcls(network: OvnNetwork, options: readonly (string | undefined)[]): OvnAcl[] {
  const used = new Set([...new Set(options)].flatMap(listItems));
  // The loop also visits the names that it adds to the set.
  for (const name of used)
    for (const rule of DIRECTIONS.flatMap((direction) => aclsByName(network.acls).get(name)?.[direction] ?? []))
      for (const subject of [...listItems(rule.source), ...listItems(rule.destination)])
        if (aclsByName(network.acls).has(subject) && subjectFamily(subject) === undefined) used.add(subject);
  return network.acls.filter(({ name }) => used.has(name));
}

/** Rules apply to packets that leave the switch: only there are both of their ports known. */
const RULE = { direction: 'to-lport' } as const;

const portField = (direction: AclDirection): string => (direction === 'ingress' ? 'outport' : 'inport');

function defaultRows(names: OvnNames, group: string): WantedRow[] {
  const [, direction, action = '', logged] = new RegExp(`^${names.group}_(ingress|egress)_(.+?)(_logged)?$`).exec(group) ?? [];
  if (direction !== 'ingress' && direction !== 'egress') return [];
  return [
    wantedRow('ACL', names.row('default', group), {
      ...RULE,
      action: VERDICTS[action.replace('_', '-')] ?? 'reject',
      priority: DEFAULT_PRIORITIES[direction],
      match: `${portField(direction)} == @${group}`,
      ...logging(logged === undefined ? undefined : `${names.group}-${direction}`),
    }),
  ];
}

const logging = (name: string | undefined) => ({ log: name !== undefined, name: name === undefined ? (['set', []] as const) : name });

function listRows(network: OvnNetwork, names: OvnNames, acl: OvnAcl): WantedRow[] {
  const group = names.aclGroup(acl.id);
  const sets = new Map(acl.sets?.map(({ id, name }) => [`$${name}`, id]));
  const peers = new Map(acl.peers?.map(({ subject, network: id }) => [subject, id]));
  return DIRECTIONS.flatMap((direction) =>
    acl[direction].flatMap((rule, index) => {
      const match = rule.state === 'disabled' ? undefined : ruleMatch(network, names, { group, direction, rule, sets, peers });
      if (match === undefined) return [];
      return [
        wantedRow('ACL', names.row('acl', acl.id, direction, index), {
          ...RULE,
          action: VERDICTS[rule.action] ?? 'reject',
          priority: PRIORITIES[rule.action] ?? 400,
          match,
          ...logging(rule.state === 'logged' ? `${group}-${direction}-${index}` : undefined),
        }),
      ];
    }),
  );
}

interface PlacedRule {
  readonly group: string;
  readonly direction: AclDirection;
  readonly rule: NetworkAclRule;
  /** IDs of address sets, by the subject that names them. */
  readonly sets: ReadonlyMap<string, number>;
  /** IDs of the networks behind peers, by the subject that names them. */
  readonly peers: ReadonlyMap<string, number | undefined>;
}

/** Undefined: no packet can match the rule. */
function ruleMatch(network: OvnNetwork, names: OvnNames, placed: PlacedRule): string | undefined {
  const { group, direction, rule } = placed;
  const subjects = (side: 'src' | 'dst', list: string | undefined): string[] | undefined => {
    const items = listItems(list);
    const matches = items.map((item) => subjectMatch(network, names, side, item, placed));
    // Earlier versions stored rules with unknown subjects. Such a subject fails closed: it allows nobody and blocks everybody.
    const blocksAll = matches.includes(undefined) && !rule.action.startsWith('allow');
    if (items.length === 0 || blocksAll) return [];
    const known = matches.filter((match) => match !== undefined && match !== NOBODY);
    return known.length === 0 ? undefined : [known.join(' || ')];
  };
  const [sources, destinations] = [subjects('src', rule.source), subjects('dst', rule.destination)];
  if (sources === undefined || destinations === undefined) return undefined;
  const { protocol = '' } = rule;
  const ports = (side: 'src' | 'dst', list: string | undefined): string[] => {
    const items = listItems(list);
    return items.length === 0 ? [] : [items.map((item) => rangeMatch(`${protocol}.${side}`, item)).join(' || ')];
  };
  const field = (name: string, value = ''): string[] => (value === '' ? [] : [`${protocol}.${name} == ${canonicalValue(value)}`]);
  const parts = [
    `${portField(direction)} == @${group}`,
    ...sources,
    ...destinations,
    ...(protocol === '' ? [] : [protocol]),
    ...(protocol === 'tcp' || protocol === 'udp' ? [...ports('src', rule.source_port), ...ports('dst', rule.destination_port)] : []),
    ...(protocol.startsWith('icmp') ? [...field('type', rule.icmp_type), ...field('code', rule.icmp_code)] : []),
  ];
  return parts.map((part) => `(${part})`).join(' && ');
}

function rangeMatch(field: string, item: string): string {
  const [first = '', last] = item.split('-').map(canonicalValue);
  return last === undefined ? `${field} == ${first}` : `(${field} >= ${first} && ${field} <= ${last})`;
}

const NOBODY = '';

/**
 * For an address, a subnet, a range, an address set, a peer, the NICs with an ACL, inside or outside. Undefined: the subject is unknown.
 */
function subjectMatch(
  network: OvnNetwork,
  names: OvnNames,
  side: 'src' | 'dst',
  subject: string,
  { sets, peers }: PlacedRule,
): string | undefined {
  const family = subjectFamily(subject);
  if (family !== undefined) {
    // OVN ignores a rule whose network has host bits.
    const net = subject.includes('/') ? parseCidr(subject) : undefined;
    return rangeMatch(`ip${family}.${side}`, net === undefined ? subject : formatCidr(networkOf(net)));
  }
  const port = side === 'src' ? 'inport' : 'outport';
  if (subject === '@internal' || subject === '#internal') return `${port} == @${names.group}`;
  if (subject === '@external' || subject === '#external') return `${port} == "${names.insideRouterPort}"`;
  const inSet = (set: (version: 4 | 6) => string): string => `ip4.${side} == $${set(4)} || ip6.${side} == $${set(6)}`;
  const set = sets.get(subject);
  if (set !== undefined) return inSet((version) => names.addressSet(set, version));
  const peer = peers.get(subject);
  if (peers.has(subject)) return peer === undefined ? NOBODY : inSet((version) => ovnNames(peer).addresses(version));
  const acl = aclsByName(network.acls).get(subject);
  return acl && `${port} == @${names.aclGroup(acl.id)}`;
}

/** The traffic that is always allowed: the network's own services, and the replies that reject rules generate. */
function serviceMatches(network: OvnNetwork, names: OvnNames, subnets: readonly OvnSubnet[]): string[] {
  const [toRouter, fromRouter] = [`outport == "${names.insideRouterPort}"`, `inport == "${names.insideRouterPort}"`];
  const servers = network.uplink === undefined ? [] : ([4, 6] as const).flatMap((family) => nameServers(network, family));
  return [
    '(arp || nd)',
    `${fromRouter} && nd_ra`,
    `${toRouter} && nd_rs`,
    'icmp6 && icmp6.type == 143 && ip.ttl == 1 && ip6.dst == ff02::16',
    'igmp && ip.ttl == 1 && ip4.mcast',
    `${toRouter} && ((ip4 && udp.dst == 67) || (ip6 && udp.dst == 547))`,
    // Without these the controller would reject its own rejections without end.
    'icmp6 && icmp6.type == {1,2,3,4} && ip.ttl == 255',
    'icmp4 && icmp4.type == {3,11,12} && ip.ttl == 255',
    'tcp && tcp.flags == 0x014',
    ...subnets.flatMap(({ family, address }) => [
      `${toRouter} && icmp${family}.type == ${family === 4 ? 8 : 128} && ip${family}.dst == ${address}`,
      `${fromRouter} && icmp${family}.type == ${family === 4 ? 0 : 129} && ip${family}.src == ${address}`,
    ]),
    ...servers.map((server) => `${toRouter} && ip${parseIp(server)?.family ?? 4}.dst == ${server} && (udp.dst == 53 || tcp.dst == 53)`),
  ];
}
