/** Finds the flows that other firewalls drop, by following a typical packet of each through their rules. */
import { parseSubnet, positionOf } from '../addresses/ip-address.js';
import { filtersBridge } from '../firewall/bridge-netfilter.js';
import { type FilterTable, type FirewallName, firewallOf, hasUfw, isOfIptables, type Packet, sees, verdictOf } from './filter-table.js';
import { type Flow, isFromClients } from './flow.js';
import type { HostLinks } from './host-filters.js';

export interface BlockedFlow {
  readonly flow: Flow;
  /** Undefined for rules that the operator or an unknown program has written. */
  readonly firewall: FirewallName | undefined;
  readonly table: FilterTable;
  /** The base chain, as `ip filter FORWARD`. */
  readonly chain: string;
  /** The chains that the packet has entered, the base chain first. */
  readonly path: readonly string[];
}

/** A flow that two firewalls drop is named twice. */
export async function blockedFlows(flows: readonly Flow[], tables: readonly FilterTable[], links: HostLinks): Promise<BlockedFlow[]> {
  const blocked: BlockedFlow[] = [];
  for (const flow of flows) {
    const found = tables.filter((table) => sees(table, flow.family)).flatMap((table) => blocksIn(table, flow, links));
    if (found.length > 0 && (await occurs(flow, links))) blocked.push(...found);
  }
  // With `IPV6=no`, ufw drops IPv6 without chains of its own.
  const isOfUfw = ({ table }: BlockedFlow): boolean =>
    table.family === 'ip6' && isOfIptables(table) && table.bases.every(({ policy }) => policy === 'drop') && tables.some(hasUfw);
  return blocked.map((one) => (isOfUfw(one) ? { ...one, firewall: 'ufw' } : one));
}

/** Whether the host's input rules keep any client away from a port. */
export function deniesSomeClient(flow: Flow, tables: readonly FilterTable[], links: HostLinks): boolean {
  const { first = 0, last = first } = flow.ports ?? {};
  const packets = [...new Set([first, last, ...namedPorts(tables).filter((port) => first <= port && port <= last)])].map((port): Packet => {
    const { fields } = packetOf(flow, port, links);
    return { client: 'unwelcome', fields: { ...fields, source: [] } };
  });
  return tables
    .filter((table) => sees(table, flow.family))
    .some((table) =>
      table.bases.some((base) => base.hook === 'input' && packets.some((packet) => verdictOf(table, base, packet).verdict === 'drop')),
    );
}

/** The ports at which a verdict can change. */
const namedPorts = (tables: readonly FilterTable[]): number[] =>
  tables
    .flatMap(({ chains }) => [...chains.values()].flat())
    .flatMap(({ conditions }) => conditions.flatMap(({ field, values }) => (field === 'port' ? values : [])))
    .flatMap((value) => (typeof value === 'string' ? [] : [Number(value.first), Number(value.last) + 1]));

function blocksIn(table: FilterTable, flow: Flow, links: HostLinks): BlockedFlow[] {
  const packets = [...new Set([flow.ports?.first, flow.ports?.last])].map((port) => packetOf(flow, port, links));
  return table.bases
    .filter(({ hook }) => hook === flow.hook)
    .flatMap((base) => {
      const dropped = packets.map((packet) => verdictOf(table, base, packet)).find(({ verdict }) => verdict === 'drop');
      const chain = `${table.family} ${table.name} ${base.name}`;
      return dropped === undefined ? [] : [{ flow, firewall: firewallOf(table, base.hook), table, chain, path: dropped.path }];
    });
}

/** Bridged packets pass a firewall only with br_netfilter, and many hosts have no IPv6 beyond their bridges. */
async function occurs(flow: Flow, { uplinks }: HostLinks): Promise<boolean> {
  if (flow.purpose === 'bridged') return filtersBridge(flow.iif ?? '', flow.family);
  const needsUplink = flow.purpose === 'outgoing' || (flow.purpose === 'port' && flow.state === 'new' && flow.destination === undefined);
  return flow.family === 4 || !needsUplink || uplinks[6] !== undefined;
}

/** The router stands for the clients outside. */
function packetOf(flow: Flow, port: number | undefined, { uplinks, addresses }: HostLinks): Packet {
  const { family, hook, state, example } = flow;
  const uplink = uplinks[family];
  const local = hook === 'input' ? flow.destination : flow.source;
  const outside = addresses.find(({ address }) => address === local)?.link ?? uplink?.dev ?? '';
  const ownAddress = addresses.find((one) => one.link === outside && one.family === family)?.address;
  const isFromAnyClient = isFromClients(flow);
  return {
    // An operator who opens a port for some clients only has chosen so.
    client: isFromAnyClient ? 'welcome' : undefined,
    fields: {
      family: [`ipv${family}`],
      iif: hook === 'output' ? [] : [flow.iif ?? outside],
      oif: hook === 'input' ? [] : [flow.oif ?? outside],
      source: positions(flow.source ?? example?.source ?? (isFromAnyClient ? uplink?.gateway : undefined)),
      destination: positions(flow.destination ?? example?.destination ?? (hook === 'input' ? ownAddress : undefined)),
      addressType: [hook === 'input' ? 'local' : 'unicast'],
      protocol: [flow.protocol ?? 'tcp'],
      port: numbers(port),
      sourcePort: numbers(example?.sourcePort),
      state: [state, ...(state === 'dnat' ? ['new'] : []), ...(flow.purpose === 'bridged' ? ['bridged'] : [])],
    },
  };
}

const numbers = (port: number | undefined): bigint[] => (port === undefined ? [] : [BigInt(port)]);

function positions(text = ''): bigint[] {
  const subnet = parseSubnet(text);
  return subnet === undefined ? [] : [positionOf(subnet.address)];
}
