/** The filter of a NIC lets it use its fixed addresses. So a tenant must not choose those that a neighbour has by DHCP or SLAAC. */
import { conflict } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { canonicalValue } from '../addresses/canonical-values.js';
import { eui64Address, formatIp } from '../addresses/ip-address.js';
import { type BridgeSettings, gatewayText } from '../config/bridge-settings.js';
import type { NicReservation } from '../driver.js';
import type { NetworkAddresses } from './address-allocation.js';
import { leaseNameOf, partsOfKey } from './project-names.js';

/** @throws Fault `conflict` */
export function refuseForeignAddresses({ ipv4, ipv6 }: BridgeSettings, nic: NicReservation, { reserved, leases }: NetworkAddresses): void {
  const { project } = partsOfKey(nic.instanceKey);
  // The name of a host's file begins with the key of its instance.
  const isOwn = (fileName: string): boolean => fileName.startsWith(`${project}_`);
  const hosts = Object.groupBy(reserved, ([fileName]) => (isOwn(fileName) ? 'own' : 'foreign'));
  const foreignMacs = new Set(hosts.foreign?.map(([, host]) => host.hwaddr));
  const ownMacs = new Set([nic.hwaddr.toLowerCase(), ...(hosts.own ?? []).map(([, host]) => host.hwaddr)]).difference(foreignMacs);
  const slaac = (hwaddr: string | undefined): string | undefined => {
    const address = ipv6 && hwaddr ? eui64Address(ipv6.subnet, hwaddr) : undefined;
    return address && formatIp(address);
  };
  const taken = [
    ...[ipv4, ipv6].map((family) => family && gatewayText(family)),
    ...(hosts.foreign ?? []).flatMap(([, host]) => [host.ipv4, host.ipv6, slaac(host.hwaddr)]),
    ...leases.flatMap(({ hwaddr, hostname, address }) => (ownMacs.has(hwaddr) || hostname === leaseNameOf(nic.instanceKey) ? [] : address)),
  ].flatMap((address) => (address === undefined ? [] : canonicalValue(address)));
  const wanted = [nic.ipv4, nic.ipv6].find((address) => address !== undefined && taken.includes(canonicalValue(address)));
  if (wanted !== undefined)
    throw conflict(
      `IP address ${quote(wanted)} of device ${quote(nic.device)} is in use outside this project. Choose a free one, or unset it`,
    );
}
