/**
 * Two tc filters keep a guest closed after `nft flush ruleset`. The one on its port fixes its MAC address. The one on the bridge drops
 * frames from that address unless the firewall has marked them.
 */
import { Fault } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { joinWords } from '@incus/base/shell-words.js';
import { run } from '../../host/programs/process.js';
import { networkOf, parseCidr, parseIp } from '../addresses/ip-address.js';
import { EGRESS_MARK, type EgressNic } from '../config/egress-spec.js';
import { assemble, AT, hasMac, step } from '../firewall/classic-bpf.js';

type Port = Omit<EgressNic, 'instanceKey' | 'device'>;

const IPV4 = 0x0800;
const ARP = 0x0806;
const TCP = 6;
const UDP = 17;
const ACK = 0x10;
const RESET = 0x04;
const PLAIN_HEADER = 0x45;
const DHCP = 67;

/** Before the filter of `limits.egress`. */
const PREFERENCE = 116;

/** Frames to neighbours never reach the second filter, so they must at least look like replies. */
function portProgram({ hwaddr, bridgeHwaddr, subnet, address }: Port): string {
  const network = parseCidr(subnet);
  invariant(network !== undefined, 'the network of a NIC with an egress list has an IPv4 subnet');
  return assemble([
    ...hasMac(AT.fromMac, hwaddr, { no: 'drop' }),
    step('word', AT.hasVlan),
    step('equals', 0, { no: 'drop' }),
    step('half', AT.type),
    step('equals', ARP, { yes: 'pass' }),
    step('equals', IPV4, { no: 'drop' }),
    ...hasMac(AT.toMac, bridgeHwaddr, { yes: address === undefined ? 'drop' : 'pass', no: 'neighbour' }),
    'neighbour',
    step('byte', AT.version),
    step('equals', PLAIN_HEADER, { no: 'drop' }),
    step('byte', AT.toMac),
    step('hasBits', 1, { yes: 'broadcast' }),
    step('word', AT.toAddress),
    step('and', 2 ** 32 - 2 ** (32 - network.prefix)),
    step('equals', Number(networkOf(network).address.value), { no: 'drop' }),
    step('byte', AT.protocol),
    step('equals', UDP, { yes: 'udp' }),
    step('equals', TCP, { no: 'drop' }),
    step('byte', AT.tcpFlags),
    step('hasBits', ACK | RESET, { yes: 'pass', no: 'drop' }),
    'udp',
    step('half', AT.toPort),
    step('atLeast', 1_024, { yes: 'pass', no: 'drop' }),
    'broadcast',
    step('word', AT.toAddress),
    step('equals', 0xffffffff, { no: 'drop' }),
    step('byte', AT.protocol),
    step('equals', UDP, { no: 'drop' }),
    step('half', AT.toPort),
    step('equals', DHCP, { no: 'drop' }),
  ]);
}

const bridgeProgram = ({ hwaddr }: Port): string =>
  assemble([...hasMac(AT.fromMac, hwaddr, { no: 'pass' }), step('word', AT.mark), step('hasBits', EGRESS_MARK, { no: 'drop' })]);

const filterAt = (link: string, handle: bigint): string[] => ['dev', link, ...`ingress pref ${PREFERENCE} handle ${handle} bpf`.split(' ')];

function filtersOf(port: Port): { readonly link: string; readonly place: readonly string[]; readonly program: string }[] {
  const { hostName, bridge } = port;
  const address = parseIp(port.address ?? '');
  return [
    ...(address === undefined ? [] : [{ link: bridge, place: filterAt(bridge, address.value), program: bridgeProgram(port) }]),
    { link: hostName, place: filterAt(hostName, 1n), program: portProgram(port) },
  ];
}

/** Shell commands, for when the port exists. Safe to repeat. */
export const guardCommands = (port: Port): string[] =>
  filtersOf(port).flatMap(({ link, place, program }) => [
    // The queue may exist. If it cannot be added, the next command fails.
    `{ tc qdisc add dev ${joinWords([link])} ingress 2>&- || true; }`,
    joinWords(['tc', 'filter', 'replace', ...place, 'direct-action', 'bytecode', program]),
  ]);

const IS_GONE = /Cannot find|not found|doesn't exist|No such/i;

/** @param next The filters that this one replaces stay. */
export async function removeGuard(port: Port, next?: Port): Promise<void> {
  const kept = next === undefined ? [] : filtersOf(next).map(({ place }) => place.join());
  for (const { link, place } of filtersOf(port).filter((one) => !kept.includes(one.place.join()))) {
    const { exitCode, stderr } = await run(['tc', 'filter', 'del', ...place]);
    if (exitCode !== 0 && !IS_GONE.test(stderr)) throw new Fault('internal', `Failed to remove a tc filter of "${link}": ${stderr.trim()}`);
  }
}

/** How many frames the filters of the port have dropped, before the firewall could list them. */
export async function droppedAtPort({ hostName }: Port): Promise<number> {
  const { exitCode, stdout, stderr } = await run(['tc', '-s', 'qdisc', 'show', 'dev', hostName, 'ingress']);
  if (exitCode !== 0 && !IS_GONE.test(stderr))
    throw new Fault('internal', `Failed to read the counters of "${hostName}": ${stderr.trim()}`);
  return Number(/qdisc ingress [^]*?dropped (\d+)/.exec(stdout)?.[1] ?? 0);
}
