import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { Warning } from '@incus/api/server/warning.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { until } from '../fixtures/until.js';

/** Containers on interfaces of the host: they get them, share them, or are routed behind them. Needs root. */

jest.setTimeout(120_000);

const tag = process.pid.toString(36).slice(-5);
/** What stands for a card of the host, and its other end, where the neighbours are. */
const [card, wire] = [`hc${tag}`, `hw${tag}`];
const third = process.pid % 250;
const near = (host: number): string => `10.99.${third}.${host}`;
const near6 = (host: number): string => `fd42:${third}::${host}`;

const sh = (program: string, ...args: readonly string[]): string => execFileSync(program, args, { encoding: 'utf8' });
const ip = (line: string): string => sh('ip', ...line.split(' '));
/** The neighbours' network, held by a process that only waits. */
let far: string;
const inFar = (line: string): boolean => spawnSync('nsenter', [`--net=${far}`, '--', ...line.split(' ')]).status === 0;

let daemon: TestDaemon;
let work: string;
const ok = (...args: readonly string[]): string => daemon.ok(args);
const fails = (...args: readonly string[]): string => {
  const result = daemon.incus(args);
  expect(result.status).not.toBe(0);
  return result.stderr;
};
const inside = (name: string, command: string): string => ok('exec', name, '--', 'sh', '-c', command);
const reaches = (name: string, address: string, more = ''): boolean =>
  daemon.incus(['exec', name, '--', 'sh', '-c', `ping -c1 -W2 ${more} ${address}`]).status === 0;
const look = (name: string): string => ip(`-o link show dev ${name}`).replace(/^\d+: /, '');
const pidOf = (name: string): number => (JSON.parse(ok('query', `/1.0/instances/${name}/state`)) as { pid: number }).pid;
const parentOf = (pid: number): number => Number(/^PPid:\s+(\d+)$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);

beforeAll(async () => {
  work = mkdtempSync(join(tmpdir(), 'incus-ts-cards-'));
  far = join(work, 'far');
  sh('touch', far);
  sh('unshare', `--net=${far}`, 'ip', 'link', 'set', 'lo', 'up');
  ip(`link add name ${card} type veth peer name ${wire}`);
  sh('ip', 'link', 'set', wire, 'netns', far);
  for (const line of [`addr add ${near(2)}/24 dev ${wire}`, `addr add ${near6(2)}/64 dev ${wire} nodad`, `link set ${wire} up`])
    sh('nsenter', `--net=${far}`, 'ip', ...line.split(' '));
  ip(`link set ${card} up`);
  daemon = await TestDaemon.start({ name: 'cards' });
  const image = await busyboxImage(join(work, 'image'));
  ok('image', 'import', image.metadataPath, '--alias', 'busybox');
  ok('storage', 'create', 'default', 'dir');
  ok('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default');
});
afterAll(async () => {
  await daemon?.dispose();
  spawnSync('ip', ['link', 'delete', card]);
  spawnSync('umount', ['--lazy', far]);
  rmSync(work, { recursive: true, force: true });
});

test('an instance gets an interface of the host, which has it back whatever ends', async () => {
  const before = look(card);
  ok('network', 'create', 'uplink', '--type=physical', `parent=${card}`, 'mtu=1400');
  ok('init', 'busybox', 'c1', '--network', 'uplink');
  ok('start', 'c1');
  inside('c1', `ip addr add ${near(7)}/24 dev eth0; ip link set eth0 name other; ip link set other up`);
  expect([existsSync(`/sys/class/net/${card}`), reaches('c1', near(2))]).toEqual([false, true]);
  ok('stop', '-f', 'c1');
  expect(look(card)).toBe(before.replace('mtu 1500', 'mtu 1400'));

  ok('start', 'c1');
  const init = pidOf('c1');
  const monitor = parentOf(init);
  await daemon.crash();
  for (const pid of [monitor, init]) process.kill(pid, 'SIGKILL');
  await daemon.launch();
  // It ran before: so it does again.
  await until(() => ok('list', '-f', 'csv', '-c', 's').trim() === 'RUNNING', 5_000, 'the instance');
  ok('stop', '-f', 'c1');
  expect(look(card)).toBe(before.replace('mtu 1500', 'mtu 1400'));

  ok('start', 'c1');
  ok('config', 'device', 'remove', 'c1', 'eth0');
  ok('network', 'delete', 'uplink');
  expect(look(card)).toBe(before);
  ok('stop', '-f', 'c1');

  // Tunnels, such as those of WireGuard, have no MAC address.
  ip('tuntap add dev tunnel9 mode tun');
  ok('config', 'device', 'add', 'c1', 'eth0', 'nic', 'nictype=physical', 'parent=tunnel9');
  ok('start', 'c1');
  expect(existsSync('/sys/class/net/tunnel9')).toBe(false);
  ok('delete', '-f', 'c1');
  ip('link delete dev tunnel9');
});

test('the host takes back no interface that a container has put in the place of its own', () => {
  ip('link add given9 type veth peer name peer9');
  const index = readFileSync('/sys/class/net/given9/ifindex', 'utf8').trim();
  ok('launch', 'busybox', 'swap');
  for (const end of ['config device remove swap eth0', 'stop -f swap']) {
    if (!existsSync('/sys/class/net/given9')) ip(`link add given9 index ${index} type veth peer name peer9`);
    ok('config', 'device', 'add', 'swap', 'eth0', 'nic', 'nictype=physical', 'parent=given9', 'name=eth0');
    for (const line of ['link delete eth0', `link add eth0 index ${index} type bridge`])
      sh('nsenter', '-n', '-t', String(pidOf('swap')), 'ip', ...line.split(' '));
    ok(...end.split(' '));
    expect(existsSync('/sys/class/net/given9')).toBe(false);
    if (end.startsWith('config')) sh('nsenter', '-n', '-t', String(pidOf('swap')), 'ip', 'link', 'delete', 'eth0');
  }
  ok('delete', 'swap');
});

test('an interface that the host uses is not passed through, and a small MTU of a NIC is not that of its bridge', () => {
  const [bridge, upper] = [`hb${tag}`, `hu${tag}`];
  const add = ['config', 'device', 'add', 'c1', 'lan', 'nic'];
  ip(`link add ${bridge} up type bridge`);
  ip(`link add ${upper} link ${card} type macvlan`);
  try {
    ok('launch', 'busybox', 'c1');
    ip(`addr add ${near(9)}/24 dev ${upper}`);
    expect(fails(...add, 'nictype=physical', `parent=${card}`)).toContain(`in use by the host: "${upper}" has the address ${near(9)}`);
    ip(`addr flush dev ${upper}`);
    ip(`link set ${upper} master ${bridge}`);
    expect(fails(...add, 'nictype=physical', `parent=${upper}`)).toContain(`"${upper}" is a port of "${bridge}"`);
    ip(`link set ${upper} nomaster`);
    expect(fails(...add, 'nictype=physical', 'parent=lo')).toContain('"lo" has the address 127.0.0.1');

    const mtus = (): string[] => [readFileSync(`/sys/class/net/${bridge}/mtu`, 'utf8'), inside('c1', 'cat /sys/class/net/lan/mtu')];
    ok(...add, 'nictype=bridged', `parent=${bridge}`, 'name=lan', 'mtu=1300');
    expect(mtus()).toEqual(['1500\n', '1300\n']);
    ok('config', 'device', 'set', 'c1', 'lan', 'mtu=1290');
    expect(mtus()).toEqual(['1500\n', '1290\n']);
    ok('restart', '-f', 'c1');
    expect(mtus()).toEqual(['1500\n', '1290\n']);
    expect(ip(`-o link show master ${bridge}`)).toContain('mtu 1500');
    ok('delete', '-f', 'c1');
  } finally {
    for (const name of [upper, bridge]) ip(`link delete ${name}`);
  }
});

test('a routed instance is a neighbour of those on the parent, under its own addresses only', () => {
  ip(`addr add ${near(1)}/24 dev ${card}`);
  ip(`addr add ${near6(1)}/64 dev ${card} nodad`);
  const routed = ['nictype=routed', `parent=${card}`, `ipv4.address=${near(50)}`, `ipv6.address=${near6(50)}`] as const;
  ok('init', 'busybox', 'r1');
  ok('config', 'device', 'add', 'r1', 'eth0', 'nic', ...routed);
  for (const family of [4, 6]) sh('sysctl', '-qw', `net.ipv${family}.conf.${card}.forwarding=0`);
  expect(fails('start', 'r1')).toContain(`Routed mode requires sysctl net.ipv4.conf.${card}.forwarding=1`);
  for (const family of [4, 6]) sh('sysctl', '-qw', `net.ipv${family}.conf.all.forwarding=1`, `net.ipv${family}.conf.${card}.forwarding=1`);
  ok('start', 'r1');
  expect(inFar(`ping -c1 -W3 ${near(50)}`)).toBe(true);
  expect(inFar(`ping -c1 -W3 ${near6(50)}`)).toBe(true);
  expect(sh('sysctl', '-n', 'net.ipv6.conf.all.proxy_ndp')).toBe('1\n');
  inside('r1', `ip addr add ${near(51)}/32 dev eth0`);
  expect([reaches('r1', near(1)), reaches('r1', near(1), `-I ${near(51)}`)]).toEqual([true, false]);

  ok('config', 'device', 'set', 'r1', 'eth0', `ipv4.address=${near(60)}`);
  expect(inFar(`ping -c1 -W3 ${near(60)}`)).toBe(true);
  expect(fails('config', 'device', 'set', 'r1', 'eth0', `ipv4.address=${near(2)}`)).toContain('in use on parent network');

  const set = (option: string): string => ok('config', 'device', 'set', 'r1', 'eth0', option);
  set('connected=false');
  ok('restart', '-f', 'r1');
  expect(inside('r1', 'cat /sys/class/net/eth0/carrier').trim()).toBe('0');
  set('connected=true');
  expect(inFar(`ping -c1 -W3 ${near(60)}`)).toBe(true);
  set('attached=false');
  expect(inside('r1', 'ls /sys/class/net')).not.toContain('eth0');
  set('ipv4.host_tables=100,101');
  set('attached=true');
  expect(['100', '101', 'main'].map((table) => ip(`route show table ${table}`).includes(near(60)))).toEqual([true, true, false]);
  ok('delete', '-f', 'r1');
  expect(ip('neigh show proxy') + ip(`route show ${near(60)}`) + sh('nft', 'list', 'ruleset')).not.toMatch(/r1|proxy|\.60/);
});

test('instances share a physical network whose parent is a bridge', () => {
  ip(`link add hb${tag} type bridge`);
  try {
    ok('network', 'create', 'shared', '--type=physical', `parent=hb${tag}`);
    ok('network', 'create', `hb${tag}`, '--type=physical', `parent=hb${tag}`);
    ok('launch', 'busybox', 's1', '--network', 'shared');
    ok('launch', 'busybox', 's2', '--network', `hb${tag}`);
    expect(ip(`-o link show master hb${tag}`).trim().split('\n')).toHaveLength(2);
    ok('delete', '-f', 's1', 's2');
    for (const name of ['shared', `hb${tag}`]) ok('network', 'delete', name);
  } finally {
    ip(`link delete hb${tag}`);
  }
});

test.each(['physical', 'macvlan', 'sriov'])('a %s network shows its state, also while its parent is away', (type) => {
  ip(`link add hb${tag} mtu 1410 type bridge`);
  ok('network', 'create', 'shown', `--type=${type}`, `parent=hb${tag}`);
  expect(ok('network', 'info', 'shown')).toContain('MTU: 1410');
  expect(ok('network', 'list-leases', 'shown', '-f', 'csv') + ok('network', 'list-allocations', '-f', 'csv')).toBe('');
  ip(`link delete hb${tag}`);
  expect(ok('network', 'info', 'shown')).toContain('State: unavailable');
  ok('network', 'delete', 'shown');
});

test('a warning says that a parent has no connection, until it has one again', async () => {
  ok('network', 'create', 'office', '--type=macvlan', `parent=${card}`);
  for (const [state, status] of [
    ['down', 'new'],
    ['up', 'resolved'],
  ] as const) {
    inFar(`ip link set ${wire} ${state}`);
    await until(() => look(card).includes('state UP') === (state === 'up'), 5_000, `the cable to be ${state}`);
    // It looks at its start, and else only four times a minute.
    await daemon.stop();
    await daemon.launch();
    const warnings = (): Warning[] => JSON.parse(ok('query', '/1.0/warnings?recursion=1')) as Warning[];
    await until(() => warnings().find((one) => one.last_message.includes(card))?.status === status, 5_000, `a ${status} warning`);
  }
  ok('network', 'delete', 'office');
});

test('what the kernel lacks is named, and nothing is left of the attempt', () => {
  ok('init', 'busybox', 'm1');
  for (const [module, ...options] of [
    ['ipvlan', 'nictype=ipvlan', `ipv4.address=${near(70)}`],
    ['8021q', 'nictype=macvlan', 'vlan=5'],
  ] as const) {
    ok('config', 'device', 'add', 'm1', 'eth0', 'nic', `parent=${card}`, ...options);
    const { status, stderr } = daemon.incus(['start', 'm1']);
    if (status === 0) ok('stop', '-f', 'm1');
    else expect(stderr).toContain(`the module "${module}" is missing`);
    ok('config', 'device', 'remove', 'm1', 'eth0');
  }
  expect(existsSync(`/sys/class/net/${card}.5`)).toBe(false);
  ok('delete', 'm1');
});
