/** The kernel's forwarding and neighbour entries for what is on other members. Local guests are learned, as on any bridge. */
import { changeEntries, forwardingEntries, ipShow } from '../../host/network/ip.js';
import type { MeshAddresses } from '../config/mesh-spec.js';
import { addressesOf, type MeshPlan } from './mesh-plan.js';

type Located = MeshAddresses & { readonly nodeId: number };

/** Broadcasts and multicasts go to each destination of this entry. */
const FLOOD = '00:00:00:00:00:00';

interface Entries {
  /** MAC addresses that the bridge sends to the tunnel. */
  readonly bridged: Set<string>;
  /** `MAC dst ADDRESS`: where the tunnel sends them. */
  readonly tunnelled: Set<string>;
  /** `ADDRESS lladdr MAC`: the bridge answers ARP and neighbour solicitations from these. */
  readonly neighbours: Set<string>;
}

/** A link-local address needs its interface. */
const destination = (address: string, via: string | undefined): string => `dst ${address}${via === undefined ? '' : ` via ${via}`}`;

function entriesOf({ tunnel }: MeshPlan, ports: Iterable<Located>): Entries {
  const entries: Entries = { bridged: new Set(), tunnelled: new Set(), neighbours: new Set() };
  for (const port of ports) {
    const remote = tunnel?.remotes.get(port.nodeId);
    if (remote === undefined) continue;
    entries.bridged.add(port.hwaddr);
    entries.tunnelled.add(`${port.hwaddr} ${destination(remote, tunnel?.wireguard?.name)}`);
    for (const address of addressesOf(port)) entries.neighbours.add(`${address} lladdr ${port.hwaddr}`);
  }
  return entries;
}

function allEntries(plan: MeshPlan, ports: Iterable<Located>): Entries {
  const entries = entriesOf(plan, [...plan.members, ...ports]);
  for (const remote of plan.tunnel?.remotes.values() ?? [])
    entries.tunnelled.add(`${FLOOD} ${destination(remote, plan.tunnel?.wireguard?.name)}`);
  return entries;
}

async function presentEntries({ bridge, tunnel }: MeshPlan): Promise<Entries> {
  const [forwarding, [neighbours = []]] = (await Promise.all([
    tunnel === undefined ? [] : forwardingEntries(tunnel.name),
    ipShow([`neigh show dev ${bridge} nud permanent`]),
  ])) as [{ mac: string; dst?: string; viaIf?: string; state?: string }[], { dst: string; lladdr: string }[][]];
  return {
    bridged: new Set(forwarding.filter(({ dst, state }) => dst === undefined && state === 'static').map(({ mac }) => mac)),
    tunnelled: new Set(forwarding.flatMap(({ mac, dst, viaIf }) => (dst === undefined ? [] : [`${mac} ${destination(dst, viaIf)}`]))),
    neighbours: new Set(neighbours.map(({ dst, lladdr }) => `${dst} lladdr ${lladdr}`)),
  };
}

const without = (all: ReadonlySet<string>, others: ReadonlySet<string>): string[] => [...all].filter((one) => !others.has(one));

const keyOf = (entry: string): string => entry.split(' ', 1)[0] ?? '';

/** An entry that gets a new value is replaced in place, so that no packet misses it. */
function obsolete(before: ReadonlySet<string>, after: ReadonlySet<string>): string[] {
  const replaced = new Set([...after].map(keyOf).filter((key) => key !== FLOOD));
  return without(before, after).filter((entry) => !replaced.has(keyOf(entry)));
}

async function change({ bridge, tunnel }: MeshPlan, before: Entries, after: Entries): Promise<void> {
  const dev = `dev ${tunnel?.name}`;
  const forwarding = [
    ...obsolete(before.bridged, after.bridged).map((mac) => `fdb del ${mac} ${dev} master`),
    ...obsolete(before.tunnelled, after.tunnelled).map((entry) => `fdb del ${entry} ${dev} self`),
    ...without(after.tunnelled, before.tunnelled).map(
      (entry) => `fdb ${keyOf(entry) === FLOOD ? 'append' : 'replace'} ${entry} ${dev} self`,
    ),
    // Without `sticky`, a local guest could take the entry by sending from that address.
    ...without(after.bridged, before.bridged).map((mac) => `fdb replace ${mac} ${dev} master static sticky`),
  ];
  const neighbours = [
    ...obsolete(before.neighbours, after.neighbours).map((entry) => `neigh del ${keyOf(entry)} dev ${bridge}`),
    ...without(after.neighbours, before.neighbours).map((entry) => `neigh replace ${entry} dev ${bridge} nud permanent`),
  ];
  const outcomes = await Promise.allSettled([changeEntries('bridge', forwarding), changeEntries('ip', neighbours)]);
  for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
}

/** Compares all entries with the kernel, and writes the difference. */
export const convergeEntries = async (plan: MeshPlan, ports: Iterable<Located>): Promise<void> =>
  change(plan, await presentEntries(plan), allEntries(plan, ports));

/** Replaces the entries of some ports. It reads nothing, and starts no program for ports that stay on this member. */
export const changePortEntries = (plan: MeshPlan, before: Iterable<Located>, after: Iterable<Located>): Promise<void> =>
  change(plan, entriesOf(plan, before), entriesOf(plan, after));

/** As sentences. */
export async function entryFaults(plan: MeshPlan, ports: Iterable<Located>): Promise<string[]> {
  const [present, wanted] = [await presentEntries(plan), allEntries(plan, ports)];
  const missing = (['bridged', 'tunnelled', 'neighbours'] as const).flatMap((kind) => without(wanted[kind], present[kind]));
  return missing.length === 0 ? [] : [`${missing.length} forwarding and neighbour entries are missing`];
}
