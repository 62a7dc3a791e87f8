/** The rules for the ports of mesh networks. Each function returns what breaks them, as sentences. */
import type { MeshView, Nic, Port } from './mesh-view.js';

/** These kinds of steps change no address at all. */
const KEEPS_ADDRESSES = /^(at the end, )?(rename( a profile)?|move to a \w+|evacuate|restore a member|fail over|stop|restart)$/;

const addressesOf = ({ ipv4, ipv6 }: Port): string[] => [ipv4, ipv6].filter((address) => address !== null);
const ofNics = (ports: readonly Port[]): Port[] => ports.filter(({ device }) => device !== '');

/** Every expected line must be there once, and no other. */
function mismatches(what: string, expected: readonly string[], found: readonly string[]): string[] {
  return [
    ...expected.filter((line) => !found.includes(line)).map((line) => `${what} is missing: ${line}`),
    ...found.filter((line, at) => !expected.includes(line) || found.indexOf(line) < at).map((line) => `${what} is left over: ${line}`),
  ];
}

const lineOf = ({ network, instance, device, member, host, hwaddr }: Nic | Port): string =>
  device === '' ? `${network} on ${member}` : `${network} ${instance} ${device} on ${member} as ${host} with ${hwaddr}`;

/** Each NIC and each member has one port, and each port has addresses of its own. */
export function portProblems({ networks, ports, nics }: MeshView, members: readonly string[]): string[] {
  const expected = [...nics.map(lineOf), ...networks.flatMap((network) => members.map((member) => `${network} on ${member}`))];
  const addresses = ports.flatMap(addressesOf);
  return [
    ...mismatches('a port', expected, ports.map(lineOf)),
    ...ports.filter((port) => addressesOf(port).length < 2).map((port) => `a port lacks an address: ${lineOf(port)}`),
    ...addresses.filter((address, at) => addresses.indexOf(address) < at).map((address) => `two ports have ${address}`),
  ];
}

export function leaseProblems({ ports }: MeshView, leases: readonly string[]): string[] {
  const expected = ofNics(ports).flatMap((port) =>
    addressesOf(port).map((address) => `${port.network} ${port.instance} ${port.member} ${port.hwaddr} ${address}`),
  );
  return mismatches('a lease', expected, leases);
}

/** @param kinds Of the commands between the two. None for an outage. */
export function changedAddresses(before: readonly Port[], after: readonly Port[], kinds: readonly string[]): string[] {
  if (kinds.every((kind) => KEEPS_ADDRESSES.test(kind)))
    return mismatches('an address', before.flatMap(addressesOf), after.flatMap(addressesOf));
  // Two commands can give the name of an instance or of a device to a new one.
  if (kinds.length > 1) return [];
  return after.flatMap((port) => {
    const { networkId, instance, device, member } = port;
    const former = before.find(
      (one) =>
        one.networkId === networkId && one.instance === instance && one.device === device && (device !== '' || one.member === member),
    );
    // A snapshot may bring back a former MAC address, from which the IPv6 address is derived.
    const isKept = former === undefined || (former.ipv4 === port.ipv4 && (former.hwaddr !== port.hwaddr || former.ipv6 === port.ipv6));
    return isKept ? [] : `${lineOf(port)} had ${addressesOf(former).join(' and ')}, and has ${addressesOf(port).join(' and ')}`;
  });
}
