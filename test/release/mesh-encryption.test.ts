import { readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { HealthReport } from '@incus/api/cluster/health.js';
import { GATEWAY_MAC } from '@incus/drivers/network/mesh/mesh-macs.js';
import { MeshPair } from '../fixtures/mesh-pair.js';
import type { ReplicatedPair, Server } from '../fixtures/replicated-pair.js';
import { until } from '../fixtures/until.js';

/** A mesh network with WireGuard: that of the kernel, or else wireguard-go. Each test builds on those before it. */

jest.setTimeout(300_000);
const SERVERS: readonly Server[] = ['m1', 'm2'];
let mesh: MeshPair;
let pair: ReplicatedPair;

function onHost(member: Server, script: string): string {
  const result = mesh.onHost(member, script);
  expect(result).toMatchObject({ status: 0 });
  return result.stdout;
}

const linkOf = (server: Server, prefix: 'mwg' | 'mvx'): string =>
  new RegExp(`: (${prefix}\\w+)`).exec(mesh.onHost(server, 'ip -o link').stdout)?.[1] ?? '';
const keyFile = (server: Server): string => join(pair.member(server).dir, 'wireguard/private.key');
const peersOf = (server: Server): string => mesh.onHost(server, `wg show ${linkOf(server, 'mwg')} peers`).stdout;
const meshFindings = (): HealthReport['findings'] =>
  (JSON.parse(pair.ok('query', '/1.0/x-health')) as HealthReport).findings.filter(({ check }) => check === 'mesh');

/** Counts what arrives from the LAN, before any firewall. */
const CAPTURE = `table netdev lan; delete table netdev lan; table netdev lan { chain c { type filter hook ingress device eth0 priority 0;
  udp dport 4789 counter; udp dport 51849 counter; ip frag-off & 0x3fff != 0 counter; }; }`;

function captured(): { plain: number; encrypted: number; fragments: number } {
  const counts = SERVERS.map((server) => [...onHost(server, 'nft list table netdev lan').matchAll(/packets (\d+)/g)]);
  const sum = (at: number): number => counts.reduce((total, ofServer) => total + Number(ofServer[at]?.[1]), 0);
  return { plain: sum(0), encrypted: sum(1), fragments: sum(2) };
}

const startCapture = (): void => SERVERS.forEach((server) => onHost(server, `nft '${CAPTURE}'`));

beforeAll(async () => {
  mesh = await MeshPair.start('ipv4.address=10.77.0.1/24', 'ipv4.nat=true', 'ipv6.address=fd42:77::1/64', 'raw.dnsmasq=no-resolv');
  pair = mesh.pair;
  await mesh.launch('c1', 'm1');
  await mesh.launch('c2', 'm2');
});
afterAll(() => mesh.dispose());

test('one key takes plain VXLAN off the LAN, and running instances get the smaller MTU', async () => {
  startCapture();
  await mesh.untilReaches('c1', 'c2');
  expect(captured().plain).toBeGreaterThan(0);
  pair.ok('network', 'set', 'net0', 'mesh.encrypted=true');
  startCapture();
  await mesh.untilReaches('c1', 'c2');
  for (const name of ['c1', 'c2']) await mesh.untilWorks(name, 'grep -x 1370 /sys/class/net/eth0/mtu');
  expect(mesh.inGuest('c1', 'ping -4 -c1 -W5 -s 1422 c2').status).toBe(0);
  expect(captured().encrypted).toBeGreaterThan(0);
  expect(captured().plain).toBe(0);
});

test('a restarted instance has an MTU that needs no fragments', async () => {
  pair.ok('restart', '--force', 'c1');
  await mesh.untilReaches('c1', 'c2');
  startCapture();
  expect(mesh.inGuest('c1', 'cat /sys/class/net/eth0/mtu; ping -4 -q -c1 -W5 -s 1342 c2').stdout).toMatch(/^1370\n[^]* 0% packet loss/);
  expect(meshFindings()).toEqual([]);
  expect(captured()).toMatchObject({ plain: 0, fragments: 0 });
  expect(pair.ok('admin', 'verify')).not.toContain('net0');
});

test("a private key is in its member's file alone", () => {
  const secret = readFileSync(keyFile('m1'), 'utf8').trim();
  expect(statSync(keyFile('m1'))).toMatchObject({ uid: 0, mode: 0o100600 });
  const directories = (['m1', 'm2', 'w'] as const).map((name) => pair.member(name).dir);
  const search = `grep -rlF --devices=skip --exclude-dir=storage-pools -e '${secret}' ${directories.join(' ')}`;
  expect(mesh.onHost('m1', search).stdout).toBe(keyFile('m1'));
  expect(peersOf('m2')).toBe(onHost('m1', `wg pubkey <${keyFile('m1')}`));
});

test('health names a firewall that drops WireGuard, or VXLAN inside it', () => {
  onHost('m2', `nft 'table inet own { chain input { type filter hook input priority 0; udp dport { 4789, 51849 } drop; }; }'`);
  const commands = meshFindings().flatMap((finding) => finding.commands);
  onHost('m2', 'nft delete table inet own');
  expect(commands).toEqual([51849, 4789].map((port) => `nft insert rule inet own input udp dport ${port} accept`));
});

test('a second network shares the interface, and a port that is in use is refused', () => {
  pair.ok('network', 'create', 'net1', '--type=mesh', 'ipv4.address=10.78.0.1/24', 'ipv6.address=none');
  expect(onHost('m1', 'ip -o link').match(/: mwg/g)).toHaveLength(1);
  expect(meshFindings()).toEqual([]);
  expect(pair.refusal('network', 'set', 'net1', 'mesh.encryption.port=4789')).toContain('UDP port 4789 is in use');
  pair.ok('network', 'delete', 'net1');
  expect(mesh.reaches('c1', 'c2')).toBe(true);
});

test('a lost interface is repaired, and a lost key is replaced and revoked', async () => {
  onHost('m1', `ip link del ${linkOf('m1', 'mwg')}`);
  await mesh.untilReaches('c1', 'c2');
  const former = peersOf('m1');
  await pair.member('m2').crash();
  rmSync(keyFile('m2'));
  await pair.member('m2').launch();
  await until(() => ![former, ''].includes(peersOf('m1')), 30_000, 'the new key to be known');
  await mesh.untilReaches('c1', 'c2');
  expect(peersOf('m1')).toBe(onHost('m2', `wg pubkey <${keyFile('m2')}`));
  expect(captured().plain).toBe(0);
});

test('traffic continues without any daemon', async () => {
  for (const name of ['m1', 'm2', 'w'] as const) await pair.member(name).crash();
  expect(mesh.reaches('c1', 'c2')).toBe(true);
});

test('without daemon and firewall, plain VXLAN from the LAN or from a guest is not accepted', () => {
  const tunnel = onHost('m2', `ip -d link show dev ${linkOf('m2', 'mvx')}`);
  const [, vni, inner] = /vxlan id (\d+) local (\S+)/.exec(tunnel) ?? [];
  const send = (remote: string): string => `ip link add fake type vxlan id ${vni} dstport 4789 remote ${remote} dev eth0
    ip link set fake up; ip addr add 198.51.100.1/24 dev fake; ip neigh add 198.51.100.2 lladdr ff:ff:ff:ff:ff:ff dev fake
    ! busybox ping -c2 -W1 198.51.100.2; ip link del fake`;
  const counting = (family: string, hook: string, packets: string): string =>
    `nft 'table ${family} count { chain c { type filter hook ${hook} priority 0; ${packets} counter; }; }'`;
  const counted = (family: string): number => Number(/packets (\d+)/.exec(onHost('m2', `nft list table ${family} count`))?.[1]);
  onHost('m2', `nft delete table inet incus; ${counting('bridge', 'prerouting', 'ip daddr 198.51.100.2')}`);
  onHost('m2', counting('inet', 'input', 'iifname "net0" udp dport 4789'));
  expect(mesh.onHost('w', send(pair.lan.address(1))).status).toBe(0);
  const [pid] = readFileSync(join(pair.member('m2').dir, 'run/c2/init'), 'utf8').split(' ');
  const addresses = 'ip addr replace fd42:77::2/64 dev eth0 nodad; ip addr replace fe80::49:0:1/64 dev eth0 nodad';
  const viaGateway = `ip neigh replace ${inner} lladdr ${GATEWAY_MAC} dev eth0`;
  for (const remote of [`${inner} local fe80::49:0:1`, 'fd42:77::1', '10.77.0.1'])
    onHost('m2', `nsenter --net --target ${pid} sh -ec '${addresses}; ${viaGateway}; ${send(remote)}'`);
  expect(counted('inet')).toBeGreaterThan(0);
  expect(counted('bridge')).toBe(0);
});

test('without WireGuard nothing is sent, until the daemon is back', async () => {
  startCapture();
  onHost('m1', `ip link del ${linkOf('m1', 'mwg')}`);
  expect(mesh.reaches('c1', 'c2')).toBe(false);
  const index = onHost('m2', `cat /proc/net/if_inet6 | grep mwg`);
  const members = (['m1', 'm2', 'w'] as const).map((name) => pair.member(name));
  for (const member of members) member.spawn();
  for (const member of members) await member.becomeReady();
  await mesh.untilReaches('c1', 'c2');
  expect(onHost('m2', `cat /proc/net/if_inet6 | grep mwg`)).toBe(index);
  expect(captured().plain).toBe(0);
});

test('turning it off leaves no interface, and a removed member is no peer', async () => {
  pair.ok('network', 'set', 'net0', 'mesh.encrypted=false');
  await mesh.untilReaches('c1', 'c2');
  expect(SERVERS.map((server) => linkOf(server, 'mwg'))).toEqual(['', '']);
  pair.ok('network', 'set', 'net0', 'mesh.encrypted=true');
  await mesh.untilReaches('c1', 'c2');
  const address = mesh.addressOf('c2');
  await pair.member('m2').crash();
  pair.ok('cluster', 'remove', 'm2', '--force', '--yes');
  await until(() => peersOf('m1') === '', 30_000, 'the key to be revoked');
  expect(onHost('m1', `wg show ${linkOf('m1', 'mwg')} listen-port`)).toBe('51849');
  expect(mesh.reaches('c1', address)).toBe(false);
});
