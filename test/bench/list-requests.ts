/** One request for each list that a user can make long. */
import { LIST_LIMITS } from '@incus/api/values/list-limits.js';

export type ApiRequest = readonly [method: string, path: string, body?: unknown];

export interface ListRequest {
  readonly name: string;
  /** The longest list that is measured: the limit, where there is one. */
  readonly most: number;
  readonly before?: (count: number) => readonly ApiRequest[];
  readonly request: (count: number) => ApiRequest;
  readonly after?: (count: number) => readonly ApiRequest[];
  /** The request must be refused. */
  readonly isRefused?: boolean;
}

export const times = <T>(count: number, make: (index: number) => T): T[] => Array.from({ length: count }, (_, index) => make(index));
const mapOf = <T>(count: number, make: (index: number) => [string, T]): Record<string, T> => Object.fromEntries(times(count, make));

/** Distinct, and not in order. */
const scattered = (index: number): number => (index * 40_503) % 1_048_576;
export const ipv4 = (index: number): string => `11.${scattered(index) >> 16}.${(scattered(index) >> 8) & 255}.${scattered(index) & 255}`;
export const ipv6 = (index: number): string => `2001:db8:${(scattered(index) >> 16) + 1}:${(scattered(index) & 0xffff).toString(16)}::1`;

export const rule = (fields: Readonly<Record<string, string>>) => ({ action: 'allow', state: 'enabled', ...fields });
export const forwardPort = (listen: string, target = '') => ({
  ...{ description: '', protocol: 'tcp' },
  ...{ listen_port: listen, target_port: target, target_address: '10.9.0.2' },
});

/** Creates an object named `x`, and deletes it afterwards. */
const creating = (name: string, most: number, path: string, body: (count: number) => object, id = 'x'): ListRequest => ({
  name,
  most,
  request: (count) => ['POST', `/1.0/${path}`, { name: 'x', ...body(count) }],
  after: () => [['DELETE', `/1.0/${path}/${id}`]],
});

const userKeys = (count: number) => ({ config: mapOf(count, (index) => [`user.${index}`, 'a']) });

const SET = '/1.0/network-address-sets/x';

const withSet = (name: string, request: ListRequest['request']): ListRequest => ({
  name,
  most: LIST_LIMITS.addressesOfSet,
  before: (count) => [['POST', '/1.0/network-address-sets', { name: 'x', addresses: times(count, ipv4) }]],
  request,
  after: () => [['DELETE', SET]],
});

const EMPTY = { source: { type: 'none' } };
const NIC = { type: 'nic', network: 'br0' };

const forward = (name: string, most: number, ports: (count: number) => unknown[]): ListRequest =>
  creating(name, most, 'networks/br0/forwards', (count) => ({ listen_address: '192.0.2.1', ports: ports(count) }), '192.0.2.1');

const instanceKey = (key: string, most: number, value: (count: number) => string): ListRequest =>
  creating(`\`${key}\``, most, 'instances', (count) => ({ ...EMPTY, config: { [key]: value(count) } }));

export const SET_UP: readonly ApiRequest[] = [
  ['POST', '/1.0/storage-pools', { name: 'default', driver: 'dir' }],
  ['PUT', '/1.0/profiles/default', { devices: { root: { type: 'disk', path: '/', pool: 'default' } } }],
  ['POST', '/1.0/networks', { name: 'br0', config: { 'ipv4.address': '10.9.0.1/16', 'ipv6.address': 'none' } }],
  ['POST', '/1.0/network-zones', { name: 'example.net' }],
  ['POST', '/1.0/instances', { name: 'c1', ...EMPTY, config: { 'user.text': 'a'.repeat(10_000) } }],
];

export const LIST_REQUESTS: readonly ListRequest[] = [
  creating('Address set, IPv4', LIST_LIMITS.addressesOfSet, 'network-address-sets', (count) => ({ addresses: times(count, ipv4) })),
  creating('Address set, IPv6', LIST_LIMITS.addressesOfSet, 'network-address-sets', (count) => ({ addresses: times(count, ipv6) })),
  withSet('Address set, read', () => ['GET', SET]),
  withSet('Address set, replaced', (count) => ['PUT', SET, { addresses: times(count, (index) => ipv4(index + 1)) }]),
  {
    name: 'Address set with a duplicate (refused)',
    most: LIST_LIMITS.addressesOfSet,
    request: (count) => ['POST', '/1.0/network-address-sets', { name: 'x', addresses: [...times(count - 1, ipv4), ipv4(7)] }],
    isRefused: true,
  },
  creating('ACL rules', LIST_LIMITS.aclRules, 'network-acls', (count) => ({
    ingress: times(count, (index) => rule({ source: ipv4(index), protocol: 'tcp', destination_port: '80,443' })),
  })),
  creating('ACL subjects', LIST_LIMITS.aclEntries, 'network-acls', (count) => ({ ingress: [rule({ source: times(count, ipv6).join() })] })),
  forward('Forward, port specifications', LIST_LIMITS.portEntries, (count) =>
    times(count, (index) => forwardPort(`${index * 9}-${index * 9 + 7}`)),
  ),
  forward('Forward, ports mapped one by one', LIST_LIMITS.singlePorts, (count) => [forwardPort(`1-${count}`, `2-${count + 1}`)]),
  creating('Zone record entries', LIST_LIMITS.zoneRecordEntries, 'network-zones/example.net/records', (count) => ({
    entries: times(count, (index) => ({ type: 'A', value: ipv4(index) })),
  })),
  creating(
    'DHCP and OVN ranges of a bridge',
    LIST_LIMITS.configEntries,
    'networks',
    (count) => {
      const ranges = (third: number): string =>
        times(count / 2, (index) => `10.${third}.${index >> 8}.${index & 255}`)
          .map((ip) => `${ip}-${ip}`)
          .join();
      return {
        name: 'xx',
        config: { 'ipv4.address': '10.16.0.1/12', 'ipv6.address': 'none', 'ipv4.dhcp.ranges': ranges(17), 'ipv4.ovn.ranges': ranges(18) },
      };
    },
    'xx',
  ),
  creating('Routes of a NIC', LIST_LIMITS.configEntries, 'instances', (count) => ({
    ...EMPTY,
    devices: { eth0: { ...NIC, 'ipv4.routes': times(count, (index) => `${ipv4(index)}/32`).join() } },
  })),
  {
    name: 'Proxy, ranges of 65,535 ports (refused)',
    most: LIST_LIMITS.configEntries,
    request: (count) => {
      const listen = `tcp:127.0.0.1:${times(count, () => '1-65535').join()}`;
      return ['POST', '/1.0/profiles', { name: 'x', devices: { d: { type: 'proxy', connect: 'tcp:127.0.0.1:1', listen } } }];
    },
    isRefused: true,
  },
  creating('Disks of a profile', LIST_LIMITS.devices, 'profiles', (count) => ({
    devices: mapOf(count, (index) => [`d${index}`, { type: 'disk', source: '/usr', path: `/mnt/${index}` }]),
  })),
  creating('NICs of an instance', LIST_LIMITS.nics, 'instances', (count) => ({
    ...EMPTY,
    devices: mapOf(count, (index) => [`n${index}`, { ...NIC, name: `eth${index}` }]),
  })),
  creating('Keys of a profile', LIST_LIMITS.configKeys, 'profiles', (count) => ({
    config: mapOf(count, (index) => [`user.${index}`, 'a']),
  })),
  // The daemon adds a few keys of its own.
  creating('Keys of a project', LIST_LIMITS.configKeys, 'projects', (count) => userKeys(count - 10)),
  creating('Keys of a pool', LIST_LIMITS.configKeys, 'storage-pools', (count) => ({ driver: 'dir', ...userKeys(count - 10) })),
  creating('Keys of a volume', LIST_LIMITS.configKeys, 'storage-pools/default/volumes/custom', (count) => userKeys(count - 10)),
  creating('Keys of an instance', LIST_LIMITS.configKeys, 'instances', (count) => ({
    ...EMPTY,
    config: mapOf(count, (index) => [`user.${index}`, 'a']),
  })),
  {
    ...creating('Profiles of an instance', 500, 'instances', (count) => ({
      ...EMPTY,
      profiles: ['default', ...times(count - 1, (index) => `p${index}`)],
    })),
    before: (count) => times(count - 1, (index) => ['POST', '/1.0/profiles', { name: `p${index}` }]),
    after: (count) => [['DELETE', '/1.0/instances/x'], ...times(count - 1, (index): ApiRequest => ['DELETE', `/1.0/profiles/p${index}`])],
  },
  creating('Members of a group', LIST_LIMITS.groupMembers, 'x-auth/groups', (count) => ({
    members: times(count, (index) => `oidc/${index}@example.net`),
  })),
  instanceKey('limits.cpu', LIST_LIMITS.configEntries, (count) => `0,${times(count - 1, (index) => index + 1).join()}`),
  instanceKey('raw.idmap', LIST_LIMITS.idmapLines, (count) => times(count, (index) => `both ${index * 2} ${index * 2}`).join('\n')),
  instanceKey('snapshots.schedule', LIST_LIMITS.configEntries, (count) => times(count, (index) => `${index % 60} 1 1 1 *`).join(', ')),
  {
    name: 'Filter clauses',
    most: 1_000,
    request: (count) => [
      'GET',
      `/1.0/instances?recursion=1&filter=${encodeURIComponent(times(count, (index) => `name eq c${index}`).join(' or '))}`,
    ],
  },
  {
    name: 'Filter states, on 10,000 characters (refused)',
    most: 1_000,
    request: (count) => ['GET', `/1.0/instances?recursion=1&filter=${encodeURIComponent(`config.user.text eq (a*){${count}}b`)}`],
    isRefused: true,
  },
];
