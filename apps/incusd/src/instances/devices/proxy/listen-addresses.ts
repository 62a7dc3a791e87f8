import { networkInterfaces } from 'node:os';
import { parseProxySide } from '@incus/api/devices/proxy-device.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { listNetworks, type NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { View } from '@incus/db/store/store.js';
import { parseIp } from '@incus/drivers/network/addresses/ip-address.js';
import { hostNameOf } from '@incus/drivers/network/links/host-names.js';

export const DNS_PORT = 53;

/** A relay on such an address takes both families. */
export const isWildcard = (host: string): boolean => host === '' || parseIp(host)?.value === 0n;

/** The DNS servers of managed networks have port 53 of their addresses, so this proxy listens on each of the other addresses. */
export function listensBesideDns(device: Readonly<ConfigMap>): boolean {
  const listen = parseProxySide(device['listen'] ?? '');
  if (typeof listen === 'string' || !device['connect.source'] || !isWildcard(listen.host)) return false;
  return listen.ports.every(({ first, last }) => first === DNS_PORT && last === DNS_PORT);
}

export const networksWithDns = (view: View): NetworkRecord[] =>
  listNetworks(view, '', undefined).filter(({ type }) => type === 'bridge' || type === 'mesh');

/** The host's IPv4 addresses outside managed networks. */
export function addressesBesideDns(view: View): string[] {
  const managed = new Set(networksWithDns(view).map(hostNameOf));
  const entries = Object.entries(networkInterfaces()).flatMap(([name, list]) => (managed.has(name) ? [] : (list ?? [])));
  return [...new Set(entries.flatMap(({ family, address }) => (family === 'IPv4' ? [address] : [])))].sort();
}
