import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { insertLoadBalancer } from '@incus/db/repositories/networks/network-load-balancers.repository.js';
import { getNetwork } from '@incus/db/repositories/networks/networks.repository.js';
import { NetworksSlice } from '../../../../test/fixtures/networks-slice.js';
import { withUplink } from './ovn/uplink-choice.js';

let slice: NetworksSlice;
beforeEach(async () => {
  slice = await NetworksSlice.start();
});
afterEach(() => slice.dispose());

const UPLINK = {
  parent: 'eth1',
  'ipv4.gateway': '192.0.2.1/24',
  'ipv4.ovn.ranges': '192.0.2.10-192.0.2.20',
  'ipv6.gateway': '2001:db8::1/64',
  'dns.nameservers': '192.0.2.1',
  'ovn.ingress_mode': 'routed',
};
const create = (name: string, type: string, config: Readonly<Record<string, string>>) =>
  slice.ask('POST', '/1.0/networks', { name, type, config });

test('a physical network stores the keys that make it an uplink', async () => {
  expect((await create('a-long-name-for-an-uplink', 'physical', UPLINK)).status).toBe(201);
  expect(await slice.ok('GET', '/1.0/networks/a-long-name-for-an-uplink')).toMatchObject({ type: 'physical', config: UPLINK });
  const { metadata } = await slice.ask('GET', '/1.0/network-allocations');
  expect((metadata as { addresses: string }[]).map(({ addresses }) => addresses)).toEqual(['192.0.2.1/24', '2001:db8::1/64']);
});

test('a new router gets no address that is in use for a listener on its uplink', async () => {
  await create('up', 'physical', UPLINK);
  const config = await slice.store.transaction(async (tx) => {
    const uplink = getNetwork(tx, '', 'default', 'up');
    insertLoadBalancer(tx, uplink.id, '192.0.2.10', { description: '', config: {}, backends: [], ports: [] });
    return withUplink(tx, '', { ...uplink, id: -1, name: 'new', type: 'ovn', config: { network: 'up' } }, () => '2001:db8::2');
  });
  expect(config['volatile.network.ipv4.address']).toBe('192.0.2.11');
});

test.each([
  ['physical', {}, 'option "parent": Required value'],
  ['macvlan', { parent: 'eth1', 'ipv4.gateway': '192.0.2.1/24' }, 'Invalid option for network "n" option "ipv4.gateway"'],
  ['sriov', { parent: 'eth1', gvrp: 'true' }, 'Invalid option for network "n" option "gvrp"'],
  ['physical', { ...UPLINK, 'ipv4.ovn.ranges': '198.51.100.1-198.51.100.9' }, 'does not fall within any of the allowed networks'],
  ['physical', { parent: 'eth1', vlan: '5000' }, 'option "vlan"'],
])('a %s network refuses %j', async (type, config, complaint) => {
  const reply = await create('n', type, config);
  expect([reply.status, reply.error]).toEqual([400, expect.stringContaining(complaint)]);
});

test('two physical networks cannot share an interface, except on different VLANs', async () => {
  const inUse = 'Parent interface "eth1" in use by another network';
  await create('five', 'physical', { parent: 'eth1', vlan: '5' });
  expect((await create('six', 'physical', { parent: 'eth1', vlan: '6' })).status).toBe(201);
  expect((await create('all', 'physical', { parent: 'eth1' })).error).toBe(inUse);
  expect((await create('shared', 'macvlan', { parent: 'eth1' })).status).toBe(201);
  expect((await slice.ask('PATCH', '/1.0/networks/six', { config: { vlan: '5' } })).error).toBe(inUse);
  expect((await slice.ask('PATCH', '/1.0/networks/six', { config: { vlan: '7' } })).error).toBe(inUse);
  await slice.ok('DELETE', '/1.0/networks/shared');
  await slice.ok('PATCH', '/1.0/networks/six', { config: { vlan: '7' } });
});

test('the parent of a physical network cannot change while the network is in use', async () => {
  await create('up', 'physical', { parent: 'eth1' });
  await slice.addInstance('c1', { network: 'up', hwaddr: '10:66:6a:00:00:02' });
  expect((await slice.ask('PATCH', '/1.0/networks/up', { config: { parent: 'eth2' } })).error).toBe(
    'Cannot update network parent interface when in use',
  );
  expect((await slice.ask('DELETE', '/1.0/networks/up')).error).toBe('The network is currently in use');
  expect(slice.nics.onHost('default', { type: 'nic', network: 'up' })).toEqual({ type: 'nic', nictype: 'physical', parent: 'eth1' });
});
