import { afterEach, expect, jest, test } from '@jest/globals';
import { parseEgressList } from '@incus/api/instances/egress-config.js';
import { dialAny, ownerOf } from './dial.js';
import { Guest } from './guest.js';

const NAMES = Array.from({ length: 200 }, (_, at) => `n${at}.test`);
const ARRIVAL = { source: '10.0.0.2', address: '192.0.2.9', port: 22, length: 0 };

function listedGuest(): Guest {
  const allow = parseEgressList(NAMES.map((name) => `${name}:22`).join());
  const nic = { id: '0a1b2c3d', projectId: 1, address: ARRIVAL.source, bridge: 'br0', subnet: '10.0.0.1/24', nameserver: undefined };
  const spec = { ...nic, allow, reachable: {}, reachableOnLink: {}, standIns: {}, instances: [] };
  return new Guest({ nameservers: [], ownSubnets: [], internal: [], guests: [spec] }, spec);
}

afterEach(() => void jest.restoreAllMocks());

test('connections to an unknown address cause a limited number of lookups in each second', async () => {
  const now = jest.spyOn(performance, 'now').mockReturnValue(1_000);
  const guest = listedGuest();
  const lookUp = jest.spyOn(guest, 'addressesOf').mockResolvedValue('failed');
  for (let count = 0; count < 20; count++) expect(await ownerOf(guest, ARRIVAL)).toBeUndefined();
  expect(lookUp).toHaveBeenCalledTimes(1_000);
  now.mockReturnValue(2_000);
  lookUp.mockResolvedValue({ addresses: [ARRIVAL.address], ttlSeconds: 0 });
  expect(await ownerOf(guest, ARRIVAL)).toBe('n0.test');
});

test('a name with a recent answer is not checked for an address that it lacks', async () => {
  const guest = listedGuest();
  for (const name of NAMES.slice(1)) guest.book.add(name, [{ address: '192.0.2.1', ttl: 60 }]);
  const lookUp = jest.spyOn(guest, 'addressesOf').mockResolvedValue('failed');
  await ownerOf(guest, ARRIVAL);
  expect(lookUp.mock.calls).toEqual([['n0.test']]);
});

test.each([
  ['other.test', 22, '192.0.2.1', 'not-allowed'],
  ['n7.test', 23, '192.0.2.1', 'not-allowed'],
  ['n7.test', 22, '10.9.0.1', 'private'],
  ['n7.test', 22, '192.0.2.1', 'acl'],
])('%s:%d at %s is refused as %s', async (name, port, address, reason) => {
  expect(await dialAny(listedGuest(), { name, port }, [address])).toEqual({ name, reason });
});
