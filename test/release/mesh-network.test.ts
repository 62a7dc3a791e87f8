import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { MeshPair } from '../fixtures/mesh-pair.js';
import type { ReplicatedPair } from '../fixtures/replicated-pair.js';
import { until } from '../fixtures/until.js';

/** Real containers on a mesh network of two servers and a witness. Each test builds on those before it. */

jest.setTimeout(300_000);
let mesh: MeshPair;
let pair: ReplicatedPair;

beforeAll(async () => {
  mesh = await MeshPair.start('ipv4.address=10.77.0.1/24', 'ipv4.nat=true', 'ipv6.address=fd42:77::1/64', 'raw.dnsmasq=no-resolv');
  pair = mesh.pair;
  await mesh.launch('c1', 'm1');
  await mesh.launch('c2', 'm2');
});
afterAll(() => mesh.dispose());

const tunnelOf = (server: 'm1' | 'm2'): string =>
  /mvx\w+/.exec(mesh.onHost(server, 'ip -o link show master net0 type vxlan').stdout)?.[0] ?? '';

test('instances of different members reach each other by name, with the addresses of the database', async () => {
  await mesh.untilReaches('c1', 'c2');
  await mesh.untilReaches('c2', 'c1.incus');
  expect(mesh.inGuest('c2', 'ip -4 -o addr show dev eth0').stdout).toContain(`${mesh.addressOf('c2')}/24`);
  expect(mesh.inGuest('c1', `nslookup ${mesh.addressOf('c2')}`).stdout).toContain('c2.incus');
  expect(mesh.inGuest('c1', 'cat /sys/class/net/eth0/mtu').stdout).toBe('1450');
  expect(mesh.inGuest('c1', 'ping -4 -c1 -W5 -s 1422 c2 2>&1').stdout).toContain(' 0% packet loss');
  expect(mesh.onHost('w', 'ip link show dev net0').status).not.toBe(0);
});

test('IPv6 addresses work between members, and DNS has them', async () => {
  // The image's DHCP script removes them.
  for (const name of ['c1', 'c2']) mesh.inGuest(name, 'ip link set eth0 down; ip link set eth0 up; ip route add default via 10.77.0.1');
  await mesh.untilWorks('c1', 'ping6 -c1 -W1 c2');
  expect(mesh.onHost('m1', `busybox ping6 -c1 -W5 ${mesh.addressOf('c2', 6)}`).status).toBe(0);
});

test('a member reaches the instances of the other, and instances reach the LAN through NAT', () => {
  expect(mesh.onHost('m1', `busybox ping -c1 -W5 ${mesh.addressOf('c2')}`).status).toBe(0);
  expect(mesh.reaches('c2', pair.lan.address(2))).toBe(true);
});

test('an address that a guest has given itself is reachable from the other member', async () => {
  const free = ['10.77.0.2', '10.77.0.3', '10.77.0.4'].find((one) => ![mesh.addressOf('c1'), mesh.addressOf('c2')].includes(one)) ?? '';
  mesh.inGuest('c2', `ip addr add ${free}/24 dev eth0`);
  await mesh.untilReaches('c1', free);
  expect(mesh.onHost('m1', `busybox ping -c1 -W5 ${free}`).status).toBe(0);
  mesh.inGuest('c2', `ip addr del ${free}/24 dev eth0`);
});

test.each([
  ['ipv4', '10.77.0.5', '/24', 'ping'],
  ['ipv6', 'fd42:77::5', '/64', 'ping6'],
])('a further %s address that moves is found, although the host has learned its former owner', async (_family, address, prefix, ping) => {
  const [ofLocal, ofRemote] = ['c1', 'c2'].map((name) => pair.ok('config', 'get', name, 'volatile.eth0.hwaddr'));
  const entry = (): string => mesh.onHost('m1', `ip neigh show ${address} dev net0`).stdout;
  mesh.inGuest('c1', `ip addr add ${address}${prefix} dev eth0`);
  await until(() => mesh.onHost('m1', `busybox ${ping} -c1 -W1 ${address}`).status === 0, 20_000, 'the host to reach the address');
  expect(entry()).toContain(ofLocal);
  // As after half a minute without traffic.
  expect(mesh.onHost('m1', `ip neigh replace ${address} lladdr ${ofLocal} dev net0 nud stale`).status).toBe(0);
  mesh.inGuest('c1', `ip addr del ${address}${prefix} dev eth0`);
  mesh.inGuest('c2', `ip addr add ${address}${prefix} dev eth0`);
  await mesh.untilWorks('c1', `${ping} -c1 -W1 ${address}`);
  expect(mesh.inGuest('c1', `ip neigh show ${address}`).stdout).toContain(ofRemote);
  mesh.inGuest('c2', `ip addr del ${address}${prefix} dev eth0`);
});

test('an instance keeps its address through a move and a rename, and its old name goes', async () => {
  await mesh.launch('c3', 'm1');
  const address = mesh.addressOf('c3');
  pair.ok('stop', '--force', 'c3');
  pair.ok('move', 'c3', '--target', 'm2');
  pair.ok('rename', 'c3', 'c4');
  pair.ok('start', 'c4');
  await mesh.untilReaches('c1', 'c4');
  expect(mesh.addressOf('c4')).toBe(address);
  await mesh.untilWorks('c1', '! nslookup c3.incus');
  pair.ok('delete', '--force', 'c4');
  await until(() => !mesh.onHost('m1', 'ip neigh show dev net0 nud permanent').stdout.includes(`${address} `), 10_000, 'the entry to go');
  // Its lease on m2 has not expired.
  await mesh.launch('c5', 'm2', '--device', `eth0,ipv4.address=${address}`, '--device', 'eth0,security.ipv4_filtering=true');
  await mesh.untilReaches('c1', address);
  pair.ok('delete', '--force', 'c5');
});

test('an ACL of the network filters between instances of different members', async () => {
  pair.ok('network', 'acl', 'create', 'some');
  pair.ok('network', 'acl', 'rule', 'add', 'some', 'egress', 'action=allow');
  pair.ok('network', 'address-set', 'create', 'friends');
  pair.ok('network', 'address-set', 'add', 'friends', mesh.addressOf('c1'));
  pair.ok('network', 'acl', 'rule', 'add', 'some', 'ingress', 'action=allow', 'source=$friends');
  pair.ok('network', 'set', 'net0', 'security.acls=some');
  const passed = [mesh.reaches('c1', mesh.addressOf('c2')), mesh.reaches('c2', mesh.addressOf('c1'))];
  const dns = mesh.inGuest('c2', 'nslookup c1.incus');
  pair.ok('network', 'unset', 'net0', 'security.acls');
  expect([...passed, dns.status]).toEqual([true, false, 0]);
  await mesh.untilReaches('c2', 'c1');
});

test("a project's network is isolated from others of the same name, also through the gateway", async () => {
  const keys = ['features.networks=true', 'features.images=false', 'restricted=true', 'restricted.cluster.target=allow'];
  pair.ok('project', 'create', 'shop', ...keys.flatMap((key) => ['-c', key]));
  expect(pair.refusal('network', 'create', 'net0', '--type=mesh', '--project', 'shop')).toContain('restricted.networks.mesh.subnets');
  pair.ok('project', 'set', 'shop', 'restricted.networks.mesh.subnets=10.78.0.0/16');
  pair.ok('network', 'create', 'net0', '--type=mesh', '--project', 'shop');
  for (const [name, server] of [['shop_c1', 'm1'] as const, ['shop_c2', 'm2'] as const])
    await mesh.launch(name, server, '--storage', 'pool', '--network', 'net0');
  await mesh.untilReaches('shop_c1', 'c2');
  expect(mesh.inGuest('shop_c1', 'nslookup c2.incus').stdout).toContain(mesh.addressOf('shop_c2'));
  for (const other of ['c1', 'c2']) expect(mesh.reaches('shop_c1', mesh.addressOf(other))).toBe(false);
  expect(mesh.reaches('c1', mesh.addressOf('shop_c1'))).toBe(false);
  pair.ok('delete', '--force', '--project', 'shop', 'c1', 'c2');
  pair.ok('network', 'delete', 'net0', '--project', 'shop');
  expect(mesh.onHost('m2', 'ip -o link; nft list ruleset').stdout).not.toMatch(/mesh[0-9a-f]{11}/);
});

test('tunnel packets of a stranger, and of a guest through NAT, are dropped', async () => {
  const vni = /vxlan id (\d+)/.exec(mesh.onHost('m2', `ip -d link show dev ${tunnelOf('m2')}`).stdout)?.[1];
  const hwaddr = pair.ok('config', 'get', 'c2', 'volatile.eth0.hwaddr');
  const send = `ip link add fake type vxlan id ${vni} dstport 4789 remote ${pair.lan.address(1)}; ip link set fake up
    ip addr add 198.51.100.1/24 dev fake; ip neigh add 198.51.100.2 lladdr ${hwaddr} dev fake
    ! busybox ping -c2 -W1 198.51.100.2; ip link del fake`;
  mesh.onHost('m2', `nft 'table bridge count { chain c { type filter hook forward priority 0; ip daddr 198.51.100.2 counter; }; }'`);
  const arrived = (): string | undefined => /packets (\d+)/.exec(mesh.onHost('m2', 'nft list table bridge count').stdout)?.[1];
  expect(mesh.onHost('w', send).status).toBe(0);
  const pid = JSON.parse(pair.ok('query', '/1.0/instances/c1/state')).pid as number;
  expect(mesh.onHost('m1', `nsenter --net --target ${pid} sh -ec '${send}'`).status).toBe(0);
  expect(arrived()).toBe('0');
});

test('the daemon repairs a deleted tunnel', async () => {
  mesh.onHost('m1', `ip link del ${tunnelOf('m1')}`);
  await mesh.untilReaches('c1', 'c2');
  expect(pair.ok('admin', 'verify')).not.toContain('net0');
});

test('traffic, DNS and DHCP continue without any daemon, and through their start', async () => {
  const members = (['m1', 'm2', 'w'] as const).map((name) => pair.member(name));
  const index = mesh.onHost('m1', `ip -o link show dev ${tunnelOf('m1')}`).stdout.split(':')[0];
  for (const member of members) await member.crash();
  expect(mesh.inGuest('c1', 'udhcpc -nq -i eth0 -s /usr/share/udhcpc/default.script').status).toBe(0);
  expect(mesh.reaches('c1', 'c2')).toBe(true);
  for (const member of members) member.spawn();
  for (const member of members) await member.becomeReady();
  expect(mesh.reaches('c1', 'c2')).toBe(true);
  expect(mesh.onHost('m1', `ip -o link show dev ${tunnelOf('m1')}`).stdout.split(':')[0]).toBe(index);
});

test('a member on which the network is unavailable forwards no tunnel packets of guests', async () => {
  const vni = /vxlan id (\d+)/.exec(mesh.onHost('m2', `ip -d link show dev ${tunnelOf('m2')}`).stdout)?.[1];
  const rules = (): string => mesh.onHost('m1', 'nft list ruleset').stdout;
  const restartAfter = async (script: string): Promise<void> => {
    await pair.member('m1').crash();
    expect(mesh.onHost('m1', script).status).toBe(0);
    await pair.member('m1').launch();
  };
  // As after a boot at which a different interface has got the subnet.
  await restartAfter('nft flush ruleset; ip link del net0; ip link add clash up type bridge; ip addr add 10.77.0.9/24 dev clash');
  await until(() => rules().includes('meshguard'), 5_000, 'the filter');
  expect(pair.ok('network', 'show', 'net0', '--target', 'm1')).toContain('Unavailable');
  expect(rules()).toMatch(
    new RegExp(`hook forward.*\\s+udp dport 4789 @th,96,24 0x${Number(vni).toString(16)} .*${pair.lan.address(1)}.* drop`),
  );
  await restartAfter('ip link del clash');
  await mesh.untilReaches('c1', 'c2');
  expect(rules()).not.toContain('meshguard');
});

test('an evacuated instance is reached at its address, and the deletion of the network leaves nothing', async () => {
  const address = mesh.addressOf('c2');
  pair.ok('cluster', 'evacuate', 'm2', '--force');
  await mesh.untilReaches('c1', address);
  pair.ok('cluster', 'restore', 'm2', '--force');
  await mesh.untilReaches('c1', address);
  pair.ok('delete', '--force', 'c1', 'c2');
  pair.ok('profile', 'device', 'remove', 'default', 'eth0');
  pair.ok('network', 'delete', 'net0');
  for (const server of ['m1', 'm2'] as const) expect(mesh.onHost(server, 'ip -o link; nft list ruleset').stdout).not.toMatch(/net0|mvx/);
});
