import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import type { YamlValue } from '../yaml-value.js';
import { given, oneOf, requireKnownKeys } from './known-keys.js';

const PORTS = /^\d{1,5}(-\d{1,5})?$/;
/** Each gets a device of its own. */
const FREE_PORTS_MAX = 100;

/** Host ports with the ports of the service. `0` is any free one. */
function pairsOf(value: YamlValue): (readonly [published: string, target: string])[] {
  const [published, target] = [value.get('published').text() || '0', value.get('target').text()];
  if (!PORTS.test(published) || !PORTS.test(target)) value.fail('expected a port or a range of ports');
  if (published.includes('-') && !target.includes('-')) value.fail('a choice among host ports is not supported. Name one, or none');
  if (published !== '0') return [[published, target]];
  const [first = 0, last = first] = target.split('-').map(Number);
  if (last < first || last - first >= FREE_PORTS_MAX)
    value.fail(`expected at most ${FREE_PORTS_MAX} ports in rising order, or host ports for them`);
  return Array.from({ length: last - first + 1 }, (_, at) => ['0', String(first + at)]);
}

/** A proxy device for each published port. @param isOnMesh Only there can the service see the addresses of clients. */
export function portDevices(ports: YamlValue, isOnMesh: boolean): DevicesMap {
  const devices: Record<string, ConfigMap> = {};
  for (const value of ports.items()) {
    requireKnownKeys(value, ['host_ip', 'published', 'target', 'protocol', 'name', 'app_protocol', 'mode']);
    const protocol = oneOf(value.get('protocol').with(value.get('protocol').text().toLowerCase()), ['tcp', 'udp']) || 'tcp';
    const address = value.get('host_ip').text();
    const host = address.includes(':') && !address.startsWith('[') ? `[${address}]` : address || '0.0.0.0';
    for (const [published, target] of pairsOf(value)) {
      const base = published === '0' ? `${protocol}-any-${target}` : `${protocol}-${published}`;
      let name = base;
      for (let count = 2; name in devices; count++) name = `${base}.${count}`;
      devices[name] = given({
        ...{ type: 'proxy', listen: `${protocol}:${host}:${published}`, connect: `${protocol}:0.0.0.0:${target}` },
        // Images trust the loopback interface: that of PostgreSQL asks for no password there.
        'connect.nic': 'true',
        'connect.source': isOnMesh && 'client',
      });
    }
  }
  return withoutTwins(devices);
}

/** A proxy on `0.0.0.0` takes both families, so the same one on `[::]` would conflict with it. */
function withoutTwins(devices: DevicesMap): DevicesMap {
  const isTwin = ({ listen = '', connect }: ConfigMap): boolean =>
    /:\[::\]:[1-9]/.test(listen) &&
    Object.values(devices).some((other) => other['listen'] === listen.replace('[::]', '0.0.0.0') && other['connect'] === connect);
  return Object.fromEntries(Object.entries(devices).filter(([, device]) => !isTwin(device)));
}
