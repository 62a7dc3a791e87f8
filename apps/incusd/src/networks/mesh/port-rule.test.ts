import { afterEach, beforeEach, expect, test } from '@jest/globals';
import type { Network, NetworkLease } from '@incus/api/networks/network.js';
import { listMemberPorts, listNicPorts, type MeshPortRecord } from '@incus/db/repositories/networks/mesh.repository.js';
import { getNetwork } from '@incus/db/repositories/networks/networks.repository.js';
import { NetworksSlice } from '../../../../../test/fixtures/networks-slice.js';
import { StoredPorts } from './stored-ports.js';

let slice: NetworksSlice;
beforeEach(async () => void (slice = await NetworksSlice.start()));
afterEach(() => slice.dispose());

const SUBNETS = { 'ipv4.address': '10.9.0.1/24', 'ipv6.address': 'fd42:9::1/64' };
const create = (config: object = SUBNETS, name = 'net0', query = '') =>
  slice.ask('POST', `/1.0/networks${query}`, { name, type: 'mesh', config });
const macOf = (id: number): string => `10:66:6a:00:00:${id.toString(16).padStart(2, '0')}`;
const add = (id: number, nic: object = {}, project = 1): Promise<void> =>
  slice.addInstance(`c${id}`, { network: 'net0', hwaddr: macOf(id), ...nic }, { id, project });
const networkId = (): number => slice.store.readNow((view) => getNetwork(view, 'none', 'default', 'net0').id);
const ports = (): MeshPortRecord[] => slice.store.readNow((view) => listNicPorts(view, networkId()));
const portOf = (id: number): MeshPortRecord | undefined => ports().find(({ instanceId }) => instanceId === id);
const claim = (id: number): Promise<void> => slice.service(StoredPorts).claim(networkId(), id, 'eth0');
const addProject = (id: number, name: string, config: Readonly<Record<string, string>> = {}): Promise<void> =>
  slice.sql(
    `INSERT INTO projects (id, name, description) VALUES (${id}, '${name}', '')`,
    ...Object.entries(config).map(
      ([key, value]) => `INSERT INTO projects_config (project_id, key, value) VALUES (${id}, '${key}', '${value}')`,
    ),
  );

test('a member gets the highest addresses, and a NIC gets its addresses with its rows', async () => {
  await create();
  await add(1);
  expect(slice.store.readNow((view) => listMemberPorts(view, networkId()))).toMatchObject([
    { hwaddr: '02:49:4d:00:00:01', ipv4: '10.9.0.254', ipv6: 'fd42:9::ffff:ffff:ffff:ff7f' },
  ]);
  expect(ports()).toMatchObject([{ name: 'c1', ipv4: expect.stringMatching(/^10\.9\.0\./), ipv6: 'fd42:9::1266:6aff:fe00:1' }]);
  const leases: NetworkLease[] = await slice.ok('GET', '/1.0/networks/net0/leases');
  expect(leases.filter(({ hostname }) => hostname === 'c1').map(({ address }) => address)).toEqual([portOf(1)?.ipv4, portOf(1)?.ipv6]);
});

test("on a stack's network, a member leaves the addresses outside the ranges to the services", async () => {
  const addresses = (): unknown => slice.store.readNow((view) => listMemberPorts(view, networkId())).map(({ ipv4 }) => ipv4);
  await create({ ...SUBNETS, 'user.compose.network': 'mail_default', 'ipv4.dhcp.ranges': '10.9.0.2-10.9.0.253' });
  expect(addresses()).toEqual(['10.9.0.253']);
  await slice.ok('PATCH', '/1.0/networks/net0', { config: { 'ipv4.dhcp.ranges': '10.9.0.2-10.9.0.252' } });
  expect(addresses()).toEqual(['10.9.0.252']);
});

test("a member takes no address from a narrow range of a stack's network", async () => {
  await create({ ...SUBNETS, 'user.compose.network': 'mail_default', 'ipv4.dhcp.ranges': '10.9.0.8-10.9.0.11' });
  expect(slice.store.readNow((view) => listMemberPorts(view, networkId()))).toMatchObject([{ ipv4: '10.9.0.254' }]);
});

test('a port keeps its IPv4 address through a rename and a new MAC address, and goes with its NIC', async () => {
  await create();
  await add(1);
  const { ipv4 } = portOf(1) ?? {};
  await slice.sql("UPDATE instances SET name = 'web'", `UPDATE instances_devices_config SET value = '${macOf(99)}' WHERE key = 'hwaddr'`);
  expect(ports()).toMatchObject([{ name: 'web', hwaddr: macOf(99), ipv4 }]);
  await slice.sql('DELETE FROM instances_devices');
  expect(ports()).toEqual([]);
});

test('a NIC of a profile has a port until a device of the instance hides it', async () => {
  await create();
  await add(1);
  await slice.sql(
    'DELETE FROM instances_devices',
    `INSERT INTO instances_config (instance_id, key, value) VALUES (1, 'volatile.eth0.hwaddr', '${macOf(1)}')`,
  );
  await slice.sql('INSERT INTO instances_profiles (instance_id, profile_id, apply_order) VALUES (1, 1, 1)');
  await slice.sql(
    "INSERT INTO profiles_devices (id, profile_id, name, type) VALUES (1, 1, 'eth0', 1)",
    "INSERT INTO profiles_devices_config (profile_device_id, key, value) VALUES (1, 'network', 'net0')",
  );
  expect(ports()).toMatchObject([{ hwaddr: macOf(1) }]);
  await slice.sql("INSERT INTO instances_devices (instance_id, name, type) VALUES (1, 'eth0', 0)");
  expect(ports()).toEqual([]);
});

test('a full subnet stores the NIC, and refuses its start until an address is free', async () => {
  await create({ 'ipv4.address': '10.9.0.1/27', 'ipv6.address': 'none' });
  for (let id = 1; id <= 29; id++) await add(id);
  expect(new Set(ports().flatMap(({ ipv4 }) => ipv4 ?? [])).size).toBe(28);
  await expect(claim(29)).rejects.toThrow('No IPv4 address is free on network "net0"');
  const { ipv4 } = portOf(3) ?? {};
  await slice.sql('DELETE FROM instances WHERE id = 3');
  await claim(29);
  expect(portOf(29)?.ipv4).toBe(ipv4);
});

test('a static address takes nothing from a different NIC or from a member', async () => {
  await create();
  await add(1);
  const { ipv4 } = portOf(1) ?? {};
  await add(2, { 'ipv4.address': ipv4 });
  await add(3, { 'ipv4.address': '10.9.0.254' });
  for (const id of [2, 3]) await expect(claim(id)).rejects.toThrow('belongs to a different NIC or to a member');
  expect(portOf(1)?.ipv4).toBe(ipv4);
});

test('a copy with the same MAC address gets the port and its addresses only when the original is deleted', async () => {
  await create();
  await add(1, { 'ipv4.address': '10.9.0.77' });
  await add(2, { hwaddr: macOf(1) });
  await expect(claim(2)).rejects.toThrow('already defined on another NIC');
  await slice.sql('DELETE FROM instances WHERE id = 1');
  expect(ports()).toMatchObject([{ name: 'c2', ipv4: '10.9.0.77' }]);
});

test.each(['02:49:4d:00:00:00', '02:49:4D:00:00:02', '00:00:00:00:00:00', 'ff:ff:ff:ff:ff:ff', 'x dev lo'])(
  'the MAC address "%s" gets no port',
  async (hwaddr) => {
    await create();
    await add(1, { hwaddr });
    expect(ports()).toEqual([]);
    await expect(claim(1)).rejects.toThrow('is reserved');
  },
);

test('a new subnet or range gives all ports new addresses, and a different key changes none', async () => {
  await create();
  for (const id of [1, 2]) await add(id);
  const before = ports();
  await slice.ok('PATCH', '/1.0/networks/net0', { config: { 'dns.domain': 'lab' } });
  expect(ports()).toEqual(before);
  const config = { 'ipv4.address': '10.8.0.1/24', 'ipv4.dhcp.ranges': '10.8.0.10-10.8.0.10,10.8.0.20-10.8.0.20', 'ipv6.address': 'none' };
  await slice.ok('PATCH', '/1.0/networks/net0', { config });
  expect(new Set(ports().map(({ ipv4, ipv6 }) => `${ipv4} ${ipv6}`))).toEqual(new Set(['10.8.0.10 null', '10.8.0.20 null']));
});

test('a NIC has no address of SLAAC while the network sends no router advertisements', async () => {
  await create({ ...SUBNETS, 'ipv6.ra': 'false' });
  await add(1);
  expect(portOf(1)?.ipv6).toBeNull();
  await slice.ok('PATCH', '/1.0/networks/net0', { config: { 'ipv6.ra': 'true' } });
  expect(portOf(1)?.ipv6).toBe('fd42:9::1266:6aff:fe00:1');
});

test('the number of ranges is limited', async () => {
  const ranges = Array(17).fill('10.9.0.2-10.9.0.9').join(',');
  expect((await create({ ...SUBNETS, 'ipv4.dhcp.ranges': ranges })).error).toContain('at most 16 ranges');
});

test('projects whose names differ only in case get different DNS labels', async () => {
  await create();
  await addProject(2, 'Shop');
  await addProject(3, 'shop');
  for (const id of [1, 2, 3]) await add(id, {}, id);
  expect(ports().map(({ subdomain }) => subdomain)).toEqual(['', 'shop', expect.stringMatching(/^p_/)]);
});

test('a subnet that overlaps a different network, or has no room, is refused and leaves nothing', async () => {
  await slice.ok('POST', '/1.0/networks', { name: 'br0', config: { 'ipv4.address': '10.9.0.1/16' } });
  expect((await create()).error).toContain('overlaps that of a different network');
  expect((await create({ 'ipv4.address': '10.1.0.1/30' })).error).toContain('at most /29');
  expect((await create({ 'dns.domain': 'x/192.0.2.1' })).error).toContain('Invalid DNS domain');
  expect((await slice.ask('GET', '/1.0/networks/net0')).status).toBe(404);
});

test('a restricted project gets subnets from its grant only', async () => {
  const restricted = { restricted: 'true', 'features.networks': 'true' };
  await addProject(2, 'none', restricted);
  await addProject(3, 'shop', { ...restricted, 'restricted.networks.mesh.subnets': '10.200.0.0/23' });
  expect((await create({ 'ipv4.address': 'none' }, 'aa', '?project=none')).error).toContain('may not have mesh networks');
  expect((await create(SUBNETS, 'aa', '?project=shop')).error).toContain('is not allowed in project');
  expect((await create({ 'raw.dnsmasq': 'no-resolv' }, 'aa', '?project=shop')).error).toContain('cannot be set in restricted');
  for (const name of ['aa', 'bb']) await create({}, name, '?project=shop');
  const networks: Network[] = await slice.ok('GET', '/1.0/networks?project=shop&recursion=1');
  expect(networks.map(({ config }) => config['ipv4.address'] ?? '').sort()).toEqual(['10.200.0.1/24', '10.200.1.1/24']);
  expect((await create({}, 'cc', '?project=shop')).error).toContain('no free IPv4 subnet');
  const wider = await slice.ask('PATCH', '/1.0/networks/aa?project=shop', { config: { 'ipv4.address': '10.200.0.1/22' } });
  expect(wider.error).toContain('is not allowed in project');
});

test('targets follow their NIC to a new address, and only a restored instance gets that of a deleted one', async () => {
  const config = { ...SUBNETS, 'ipv4.dhcp.ranges': '10.9.0.10-10.9.0.10' };
  const url = '/1.0/networks/net0';
  await create(config);
  await add(1);
  await slice.ok('POST', `${url}/forwards`, { listen_address: '198.51.100.1', config: { target_address: '10.9.0.10' } });
  await slice.ok('POST', `${url}/load-balancers`, {
    listen_address: '198.51.100.2',
    backends: [{ name: 'c1', target_address: '10.9.0.10' }],
  });
  await slice.ok('PUT', url, { config: { ...config, 'ipv4.dhcp.ranges': '10.9.0.20-10.9.0.20' } });
  expect(await slice.ok('GET', `${url}/forwards/198.51.100.1`)).toMatchObject({ config: { target_address: '10.9.0.20' } });
  expect(await slice.ok('GET', `${url}/load-balancers/198.51.100.2`)).toMatchObject({ backends: [{ target_address: '10.9.0.20' }] });
  await slice.sql('DELETE FROM instances');
  await slice.addInstance('new', { network: 'net0', hwaddr: macOf(2) }, { id: 2, config: { 'volatile.apply_template': 'create' } });
  expect(portOf(2)?.ipv4).toBeNull();
  await slice.addInstance('restored', { network: 'net0', hwaddr: macOf(1) }, { id: 3 });
  expect(portOf(3)?.ipv4).toBe('10.9.0.20');
});
