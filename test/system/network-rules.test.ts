import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';

/** What the kernel makes of access lists, filters and forwards: packets of two containers on a bridge. Needs root. */

jest.setTimeout(120_000);

const tag = process.pid.toString(36).slice(-5);
const bridge = `nr${tag}`;
const net = `10.${100 + (process.pid % 100)}.${process.pid % 250}`;
/** The host's own, so that packets to it come by. */
const LISTEN = '198.51.100.77';

let daemon: TestDaemon;
let work: string;
const ok = (...args: readonly string[]): string => daemon.ok(args);
const inside = (name: string, ...command: readonly string[]): boolean => daemon.incus(['exec', name, '--', ...command]).status === 0;
const reaches = (from: string, to: string): boolean => inside(from, 'ping', '-c1', '-W1', to);
const hasChain = (family: string, name: string): boolean => spawnSync('nft', ['list', 'chain', family, 'incus', name]).status === 0;

/** Whether somebody takes a connection at the forwarded address. */
const answers = (): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect({ host: LISTEN, port: 8080, timeout: 2_000 });
    const end = (isTaken: boolean) => (): void => {
      socket.destroy();
      resolve(isTaken);
    };
    socket.on('connect', end(true)).on('error', end(false)).on('timeout', end(false));
  });

beforeAll(async () => {
  work = mkdtempSync(join(tmpdir(), 'incus-ts-rules-'));
  daemon = await TestDaemon.start({ name: 'rules' });
  ok('storage', 'create', 'default', 'dir');
  ok('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default');
  ok('network', 'create', bridge, `ipv4.address=${net}.1/24`, 'ipv6.address=none');
  const image = await busyboxImage(join(work, 'image'));
  ok('image', 'import', image.metadataPath, '--alias', 'bb');
  for (const [name, address] of [
    ['a', `${net}.11`],
    ['b', `${net}.12`],
  ] as const) {
    ok('init', 'bb', name);
    ok('config', 'device', 'add', name, 'eth0', 'nic', `network=${bridge}`, 'name=eth0', `ipv4.address=${address}`);
    ok('start', name);
    expect(inside(name, 'ip', 'addr', 'add', `${address}/24`, 'dev', 'eth0')).toBe(true);
    expect(inside(name, 'ip', 'route', 'add', 'default', 'via', `${net}.1`)).toBe(true);
  }
});
afterAll(async () => {
  spawnSync('ip', ['address', 'delete', `${LISTEN}/32`, 'dev', 'lo']);
  await daemon.dispose();
  rmSync(work, { recursive: true, force: true });
});

test('an access list of the network stands between it and the host, and follows its changes', () => {
  expect(reaches('a', `${net}.1`)).toBe(true);
  ok('network', 'acl', 'create', 'web');
  ok('network', 'set', bridge, 'security.acls=web');
  expect(reaches('a', `${net}.1`)).toBe(false);
  ok('network', 'acl', 'rule', 'add', 'web', 'egress', 'action=allow', 'protocol=icmp4', `destination=${net}.1`);
  expect(reaches('a', `${net}.1`)).toBe(true);
  ok('network', 'unset', bridge, 'security.acls');
  expect(hasChain('inet', `acl.${bridge}`)).toBe(false);
  ok('network', 'acl', 'delete', 'web');
});

test('a set of addresses changes what a list allows, and leaves its rules alone', () => {
  const set = (...args: readonly string[]) => daemon.incus(['network', 'address-set', ...args], { client: 'ours' });
  expect(set('create', 'reachable').status).toBe(0);
  ok('network', 'acl', 'create', 'sets');
  ok('network', 'acl', 'rule', 'add', 'sets', 'egress', 'action=allow', 'protocol=icmp4', 'destination=$reachable');
  ok('network', 'set', bridge, 'security.acls=sets');
  expect(reaches('a', `${net}.1`)).toBe(false);
  const rules = (): string => execFileSync('nft', ['-a', 'list', 'chain', 'inet', 'incus', `acl.${bridge}`], { encoding: 'utf8' });
  const before = rules();
  expect(set('add', 'reachable', `${net}.1`, 'fd42::/64').status).toBe(0);
  expect([reaches('a', `${net}.1`), rules()]).toEqual([true, before]);
  // A reload of the host's firewall: the next change brings the set back with the rules.
  execFileSync('nft', ['delete', 'table', 'inet', 'incus']);
  ok('network', 'acl', 'rule', 'add', 'sets', 'egress', 'action=drop', 'protocol=udp');
  expect(rules()).toContain('reachable');
  expect(set('delete', 'reachable').stderr).toContain('Cannot delete address set that is in use');
  ok('network', 'unset', bridge, 'security.acls');
  ok('network', 'acl', 'delete', 'sets');
  expect(set('delete', 'reachable').status).toBe(0);
  expect(execFileSync('nft', ['list', 'sets'], { encoding: 'utf8' })).not.toContain('reachable');
});

test('a filtered interface sends with its own addresses only; the filter goes with the instance', () => {
  ok('config', 'device', 'set', 'a', 'eth0', 'security.ipv4_filtering=true');
  expect(reaches('a', `${net}.12`)).toBe(true);
  expect(inside('a', 'sh', '-c', `ip addr flush dev eth0 && ip addr add ${net}.13/24 dev eth0`)).toBe(true);
  expect([reaches('a', `${net}.12`), reaches('a', `${net}.1`)]).toEqual([false, false]);
  expect(inside('a', 'sh', '-c', `ip addr flush dev eth0 && ip addr add ${net}.11/24 dev eth0`)).toBe(true);
  expect(reaches('a', `${net}.1`)).toBe(true);
  expect(hasChain('bridge', 'in.a.eth0')).toBe(true);
  ok('stop', 'a', '--force');
  expect(hasChain('bridge', 'in.a.eth0')).toBe(false);
});

test('isolated ports reach the host, not each other; also from the start', () => {
  ok('config', 'device', 'set', 'a', 'eth0', 'security.ipv4_filtering=false', 'security.port_isolation=true');
  ok('config', 'device', 'set', 'b', 'eth0', 'security.port_isolation=true');
  ok('start', 'a');
  expect(inside('a', 'ip', 'addr', 'add', `${net}.11/24`, 'dev', 'eth0')).toBe(true);
  expect([reaches('a', `${net}.1`), reaches('a', `${net}.12`)]).toEqual([true, false]);
  ok('config', 'device', 'set', 'b', 'eth0', 'security.port_isolation=false');
  expect(reaches('a', `${net}.12`)).toBe(true);
});

test('what comes to a forwarded address gets to its instance, over a restart of the daemon too', async () => {
  execFileSync('ip', ['address', 'add', `${LISTEN}/32`, 'dev', 'lo']);
  expect(inside('b', 'busybox', 'httpd', '-p', '80')).toBe(true);
  ok('network', 'forward', 'create', bridge, LISTEN);
  expect(await answers()).toBe(false);
  ok('network', 'forward', 'port', 'add', bridge, LISTEN, 'tcp', '8080', `${net}.12`, '80');
  expect(await answers()).toBe(true);
  await daemon.stop();
  await daemon.launch();
  expect(await answers()).toBe(true);
  expect(ok('network', 'list-allocations')).toContain(`${LISTEN}/32`);
  ok('network', 'forward', 'delete', bridge, LISTEN);
  expect(await answers()).toBe(false);
});

test('with snat, connections from a forwarded port leave from the forward, before the NAT of the network', () => {
  const ports = [{ protocol: 'tcp', listen_port: '8081', target_port: '81', target_address: `${net}.12`, snat: true }];
  const sh = (script: string): string => execFileSync('sh', ['-ec', script], { encoding: 'utf8' });
  ok('network', 'set', bridge, 'ipv4.nat=true');
  ok('query', '-X', 'POST', `/1.0/networks/${bridge}/forwards`, '-d', JSON.stringify({ listen_address: LISTEN, ports }));
  // Nobody is behind this interface: the firewall counts what would go there.
  sh(`ip link add out${tag} type bridge; ip addr add 203.0.113.1/24 dev out${tag}; ip link set out${tag} up
    nft 'table ip seen { chain out { type filter hook postrouting priority 200; ip saddr ${LISTEN} tcp sport 8081 counter; }; }'`);
  try {
    const { pid } = JSON.parse(ok('query', '/1.0/instances/b/state')) as { pid: number };
    spawnSync('nsenter', ['-t', String(pid), '-n', 'socat', '-', 'TCP:203.0.113.2:9,sourceport=81,connect-timeout=0.3']);
    expect(sh('nft list table ip seen')).toMatch(/packets [1-9]/);
  } finally {
    sh(`nft delete table ip seen; ip link delete out${tag}`);
  }
});

test('a bridge and new interfaces follow the pattern for MAC addresses; snooping can be switched off', () => {
  const shown = (file: string): string => readFileSync(`/sys/class/net/${bridge}/${file}`, 'utf8').trim();
  ok('config', 'set', 'network.hwaddr_pattern=02:11:22:xx:xx:xx');
  ok('network', 'set', bridge, 'bridge.multicast_snooping=false');
  expect([shown('address').slice(0, 8), shown('bridge/multicast_snooping')]).toEqual(['02:11:22', '0']);
  ok('project', 'set', 'default', 'network.hwaddr_pattern=02:33:44:xx:xx:xx');
  ok('init', '--empty', 'c', '--network', bridge);
  expect(ok('config', 'get', 'c', 'volatile.eth0.hwaddr')).toMatch(/^02:33:44:/);
});
