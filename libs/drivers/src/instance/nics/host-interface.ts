import { invalid } from '@incus/base/fault.js';
import { joinWords } from '@incus/base/shell-words.js';
import { quote } from '@incus/api/values/go-text.js';
import { runOk } from '../../host/programs/process.js';
import { linkAttribute } from '../../network/links/link-files.js';
import type { NicSpec } from '../spec/nic.js';
import { routeLine } from './host-routes.js';
import { familyOf } from '../../network/addresses/ip-address.js';
import { routedLines } from './routed-addresses.js';
import { acceptRaKey } from '../../host/network/forwarding.js';
import { ipBatch } from '../../host/network/ip.js';
import { hasHostSide, hostMtuOf, kernelParent } from '../spec/device-changes.js';
import { portGroupOf } from '../../network/firewall/bridge-netfilter.js';
import { guardCommands } from '../../network/egress/flush-guard.js';

/** Lines for `ip -batch` that set up the host side of a new NIC. */
export function placingLines(nic: NicSpec): string[] {
  const bridge = kernelParent(nic);
  return [
    ...(groupOf(nic) === 0 ? [] : [groupLine(nic)]),
    ...(bridge === undefined ? [] : [`link set ${nic.hostName} master ${bridge}`]),
    ...(bridge === undefined || !(nic.isolated === true || nic.hairpin === true) ? [] : [portLine(nic)]),
    `link set ${nic.hostName} up`,
    ...ownRoutes(nic).map((route) => routeLine('replace', route, nic.hostName)),
  ];
}

/** Lines for `ip -batch` that change the host side of a running instance's interface. */
function movingLines(before: NicSpec, after: NicSpec): string[] {
  const lines: string[] = [];
  const [isMoved, mtu] = [before.parent !== after.parent, hostMtuOf(after)];
  // The MTU changes between the two bridges, so that neither follows a port that is too small for it.
  if (isMoved) lines.push(`link set ${after.hostName} nomaster`);
  if (groupOf(before) !== groupOf(after)) lines.push(groupLine(after));
  if (mtu !== undefined && mtu !== hostMtuOf(before)) lines.push(`link set ${after.hostName} mtu ${mtu}`);
  if (isMoved && after.parent !== undefined) lines.push(`link set ${after.hostName} master ${after.parent}`);
  if (kernelParent(after) !== undefined && (isMoved || before.isolated !== after.isolated || before.hairpin !== after.hairpin))
    lines.push(portLine(after));
  if (after.isDisconnected === true) return [...lines, `link set ${after.hostName} down`];
  // An interface that goes down loses its routes.
  if (before.isDisconnected === true) return [...lines, ...placingLines(after), ...routedLines(after)];
  const [had, has] = [new Set(ownRoutes(before)), new Set(ownRoutes(after))];
  lines.push(...[...had].filter((route) => !has.has(route)).map((route) => routeLine('delete', route, after.hostName)));
  lines.push(...[...has].filter((route) => !had.has(route)).map((route) => routeLine('replace', route, after.hostName)));
  return lines;
}

/** Routes of a port of a bridge go through the bridge. */
const ownRoutes = (nic: NicSpec): readonly string[] => (nic.parent === undefined ? nic.routes : []);

/** The firewall knows the ports of a mesh by their interface group, and on a bridge those of a restricted project. */
function groupOf({ parent = '', mesh, rules }: NicSpec): number {
  if (mesh !== undefined) return portGroupOf(parent);
  const peers = rules?.closed?.peers;
  return typeof peers === 'object' && 'group' in peers ? peers.group : 0;
}

const groupLine = (nic: NicSpec): string => `link set ${nic.hostName} group ${groupOf(nic)}`;

/** Flags of a port of a bridge. */
const portLine = ({ hostName, isolated, hairpin }: NicSpec): string =>
  `link set ${hostName} type bridge_slave isolated ${isolated === true ? 'on' : 'off'} hairpin ${hairpin === true ? 'on' : 'off'}`;

/**
 * Shell commands that give a new host side its bridge VLANs or the routes to its addresses. They run before the instance does. Every word
 * is validated, so none contains shell syntax.
 * @throws Fault `invalid` if the kernel has no VLAN filtering for bridges
 */
export async function hostCommands(nic: NicSpec): Promise<string[]> {
  const families = new Set((nic.routed?.addresses ?? []).map(familyOf));
  const forwarding =
    nic.kind === 'routed' ? [...families].map((family) => `echo 1 > /proc/sys/net/ipv${family}/conf/${nic.hostName}/forwarding`) : [];
  return [
    ...forwarding,
    ...(nic.switchPort === undefined ? [] : deafCommands(nic)),
    ...(nic.kind === 'routed' ? routedLines(nic).map((line) => `ip ${line}`) : []),
    ...egressCommands(nic),
    ...(await vlanCommands(nic)),
    ...(filtersMac(nic) ? [onBridge(nic, learningCommand(nic))] : []),
    ...(nic.isDisconnected === true ? [`ip link set ${nic.hostName} down`] : []),
  ];
}

const egressCommands = ({ hostName, hwaddr, rules }: NicSpec): string[] =>
  rules?.egress === undefined ? [] : guardCommands({ ...rules.egress, hostName, hwaddr });

/** With a switch in user space, the host's own network stack also gets the packets of a port, past the firewall rules of the bridge. */
const deafCommands = ({ hostName }: NicSpec): string[] => [
  `echo 8 > /proc/sys/net/ipv4/conf/${hostName}/arp_ignore`,
  `echo 1 > /proc/sys/net/ipv4/conf/${hostName}/rp_filter`,
  `{ [ ! -d /proc/sys/net/ipv6/conf/${hostName} ] || echo 1 > /proc/sys/net/ipv6/conf/${hostName}/disable_ipv6; }`,
];

/** As {@link hostCommands}, for a NIC that LXC makes at the start: it also does what `ignoreRouters` does for all others. */
export async function startCommands(nic: NicSpec): Promise<string[]> {
  const file = `/proc/sys/${acceptRaKey(nic.hostName)}`;
  const own = hasHostSide(nic) ? [`{ [ ! -e ${file} ] || echo 0 > ${file}; }`, ...hostMtuCommands(nic)] : [];
  const group = groupOf(nic) === 0 ? [] : [`ip ${groupLine(nic)}`];
  return [...own, ...group, ...(await hostCommands(nic))];
}

/** LXC gives both ends of a pair the same MTU. So it does not attach a NIC with `hostMtu`: that is done here, after the MTU is raised. */
function hostMtuCommands(nic: NicSpec): string[] {
  const bridge = kernelParent(nic);
  if (nic.hostMtu === undefined) return [];
  return [`ip link set ${nic.hostName} mtu ${nic.hostMtu}${bridge === undefined ? '' : ` master ${joinWords([bridge])}`}`];
}

const filtersMac = ({ parent, rules }: NicSpec): boolean =>
  parent !== undefined && rules !== undefined && (rules.macFiltering || rules.ipv4 !== undefined || rules.ipv6 !== undefined);

/**
 * A bridge learns the source address of a frame before the filter drops it, and would then send a neighbour's traffic to the
 * guest. So the port of a filtered NIC learns nothing, and gets its one address from us, which no other port can take.
 */
const learningCommand = (nic: NicSpec): string =>
  filtersMac(nic)
    ? `bridge link set dev ${nic.hostName} learning off && bridge fdb replace ${nic.hwaddr} dev ${nic.hostName} master static sticky`
    : `bridge link set dev ${nic.hostName} learning on && bridge fdb replace ${nic.hwaddr} dev ${nic.hostName} master dynamic`;

/** A parent may be a bridge of Open vSwitch. */
const onBridge = ({ hostName }: NicSpec, command: string): string => `{ [ ! -d /sys/class/net/${hostName}/brport ] || { ${command}; }; }`;

/** Changes the host side of a running instance's NIC. */
export async function adjustHostSide(before: NicSpec, after: NicSpec): Promise<void> {
  if (after.rules?.egress !== undefined) await runOk(['sh', '-c', egressCommands(after).join(' && ')]);
  await ipBatch(movingLines(before, after));
  if (filtersMac(before) || filtersMac(after)) await runOk(['sh', '-c', onBridge(after, learningCommand(after))]);
}

async function vlanCommands({ device, hostName, parent = '', vlans }: NicSpec): Promise<string[]> {
  if (vlans === undefined) return [];
  const read = (file: string): Promise<string | undefined> => linkAttribute(parent, `bridge/${file}`);
  if ((await read('vlan_filtering')) !== '1')
    throw invalid(
      `VLANs of device ${quote(device)} need a bridge that filters VLANs, and ${quote(parent)} does not: set its vlan_filtering to 1. Kernels without BRIDGE_VLAN_FILTERING cannot do it`,
    );
  const initial = await read('default_pvid');
  const { untagged, tagged } = vlans;
  return [
    ...(untagged === undefined || initial === '0' ? [] : [`bridge vlan del dev ${hostName} vid ${initial}`]),
    ...(typeof untagged === 'number' ? [`bridge vlan add dev ${hostName} vid ${untagged} pvid untagged`] : []),
    ...tagged.map((vlan) => `bridge vlan add dev ${hostName} vid ${vlan}`),
  ];
}

export async function runHostCommands(nic: NicSpec): Promise<void> {
  const commands = await hostCommands(nic);
  if (commands.length > 0) await runOk(['sh', '-c', commands.join(' && ')]);
}
