import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { NicSpec } from '@incus/drivers/instance/spec/nic.js';
import { VmNics } from '@incus/drivers/instance/qemu/hotplug/vm-nics.js';
import { prepareFunction } from '@incus/drivers/instance/nics/virtual-functions.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { until } from '../fixtures/until.js';

/** What networks, NICs and their guests must not do to the host. Needs root. */

const tag = process.pid.toString(36).slice(-5);
const [bridge, foreign] = [`hs${tag}`, `hf${tag}`];

let daemon: TestDaemon;
let work: string;
const ok = (...args: readonly string[]): string => daemon.ok(args);
const acceptRa = (name: string): string => readFileSync(`/proc/sys/net/ipv6/conf/${name}/accept_ra`, 'utf8').trim();
const indexOf = (name: string): string => readFileSync(`/sys/class/net/${name}/ifindex`, 'utf8');

beforeAll(async () => {
  work = mkdtempSync(join(tmpdir(), 'incus-ts-host-side-'));
  execFileSync('ip', ['link', 'add', foreign, 'type', 'veth', 'peer', 'name', `${foreign}p`]);
  daemon = await TestDaemon.start({ name: 'host-side' });
  ok('storage', 'create', 'default', 'dir');
  ok('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default');
  ok('network', 'create', bridge, 'ipv4.address=10.98.7.1/24', 'ipv6.address=fd42:98::1/64');
  ok('image', 'import', (await busyboxImage(join(work, 'image'))).metadataPath, '--alias', 'bb');
});
afterAll(async () => {
  await daemon.dispose();
  spawnSync('ip', ['link', 'delete', foreign]);
  rmSync(work, { recursive: true, force: true });
});

const KINDS = [['nictype=p2p'], ['nictype=routed', 'ipv4.address=10.98.8.2'], [`network=${bridge}`]];

test('the host ignores router advertisements from the NICs of a container, and on a bridge', () => {
  ok('init', 'bb', 'router');
  const names = KINDS.map((_, index) => `hr${tag}${index}`);
  const addAll = (): void => {
    for (const [index, kind] of KINDS.entries())
      ok('config', 'device', 'add', 'router', `n${index}`, 'nic', `host_name=${names[index]}`, ...kind);
  };
  addAll();
  ok('start', 'router');
  expect([...names, bridge].map(acceptRa)).toEqual(['0', '0', '0', '0']);
  ok('config', 'device', 'remove', 'router', 'n0', 'n1', 'n2');
  addAll();
  expect(names.map(acceptRa)).toEqual(['0', '0', '0']);
  expect(acceptRa(foreign)).not.toBe('0');
});

test('a container whose host_name is taken leaves the interface of the host alone', () => {
  const index = indexOf(foreign);
  const add = ['config', 'device', 'add', 'clash', 'n', 'nic', 'nictype=p2p', `host_name=${foreign}`];
  ok('launch', 'bb', 'clash');
  expect(daemon.incus(add).stderr).toContain('already has an interface');
  ok('stop', 'clash', '--force');
  ok(...add);
  expect(daemon.incus(['start', 'clash']).stderr).toContain('already has an interface');
  expect(indexOf(foreign)).toBe(index);
});

test('the tap device of a VM ignores router advertisements, and takes no name that the host has', async () => {
  const nics = new VmNics(work, '.');
  const options = { isInKernel: false, firstDescriptor: 3, queuesOf: () => 2, isArriving: false };
  const nic: NicSpec = {
    device: 'n',
    kind: 'p2p',
    name: 'eth0',
    hostName: `ht${tag}`,
    hwaddr: '02:00:00:00:00:09',
    parent: undefined,
    mtu: undefined,
    routes: [],
  };
  await nics.make([nic], options);
  expect(acceptRa(nic.hostName)).toBe('0');
  const index = indexOf(foreign);
  await expect(nics.make([{ ...nic, hostName: foreign }], options)).rejects.toThrow('already has an interface');
  await nics.clear();
  expect(indexOf(foreign)).toBe(index);
});

test('a NIC with a MAC filter cannot make the bridge learn another address', () => {
  const port = `hm${tag}`;
  const spoofed = '02:00:00:00:66:66';
  const learned = (): string => execFileSync('bridge', ['fdb', 'show', 'brport', port], { encoding: 'utf8' });
  // The ARP request leaves before the ping gives up.
  const send = (): unknown => daemon.incus(['exec', 'spoof', '--', 'sh', '-c', 'ip neigh flush dev eth0; ping -c1 -W1 10.98.7.1']);
  ok('init', 'bb', 'spoof');
  ok('config', 'device', 'add', 'spoof', 'n', 'nic', `network=${bridge}`, 'name=eth0', `host_name=${port}`, 'security.mac_filtering=true');
  ok('start', 'spoof');
  ok('exec', 'spoof', '--', 'sh', '-c', `ip link set eth0 address ${spoofed} && ip addr add 10.98.7.66/24 dev eth0`);
  send();
  expect(learned()).toContain(ok('config', 'get', 'spoof', 'volatile.n.hwaddr').trim());
  expect(learned()).not.toContain(spoofed);
  ok('config', 'device', 'set', 'spoof', 'n', 'security.mac_filtering=false');
  send();
  expect(learned()).toContain(spoofed);
});

const ip = (line: string): string => execFileSync('ip', line.split(' '), { encoding: 'utf8' });

test('routes of a bridged NIC lead to its fixed addresses, and a macvlan NIC brings its parent up', () => {
  const routes = (): string => ip('route show 10.98.9.0/24') + ip('-6 route show fd42:99::/64');
  const options = ['ipv4.address=10.98.7.9', 'ipv4.routes=10.98.9.0/24', 'ipv6.routes=fd42:99::/64'];
  ok('network', 'set', bridge, 'ipv6.dhcp.stateful=true');
  ok('init', 'bb', 'hop');
  ok('config', 'device', 'add', 'hop', 'n', 'nic', `network=${bridge}`, ...options);
  ok('config', 'device', 'add', 'hop', 'm', 'nic', 'nictype=macvlan', `parent=${foreign}`);
  ok('start', 'hop');
  expect(ip(`link show ${foreign}`)).toMatch(/[<,]UP/);
  expect(routes()).toMatch(/^10.98.9.0\/24 via 10.98.7.9 .*\nfd42:99::\/64 dev /);
  ok('config', 'device', 'set', 'hop', 'n', 'ipv4.address=10.98.7.10', 'ipv6.address=fd42:98::10');
  expect(routes()).toMatch(/^10.98.9.0\/24 via 10.98.7.10 .*\nfd42:99::\/64 via fd42:98::10 .*\n$/);
  ok('delete', '-f', 'hop');
  expect(routes()).toBe('');
});

test("the operator's links, addresses, routes, neighbours, firewall and dnsmasq are unchanged after networks and NICs came and went", () => {
  const [own, port, card] = [`ho${tag}`, `hp${tag}`, `hq${tag}`];
  const dnsmasq = spawn('dnsmasq', ['--keep-in-foreground', '--port=0', '--conf-file=-', '--pid-file=']);
  dnsmasq.stdin.end();
  const nft = (line: string): string => execFileSync('nft', [line], { encoding: 'utf8' });
  const state = (): unknown => [
    [own, port, card].map((name) => ip(`-o link show ${name}`).replace(/<.*>|state \S+/g, '') + ip(`-4 -o addr show ${name}`)),
    [ip('route show root 10.98.16.0/20'), ip(`neigh show proxy dev ${own}`), ip(`neigh show nud permanent dev ${own}`)],
    [nft(`list table inet ${own}`), nft(`list chain inet incus pstrt.${own}`)],
    readFileSync(`/proc/${dnsmasq.pid}/cmdline`, 'utf8') !== '',
  ];
  const refusal = (line: string): string => daemon.incus(line.split(' ')).stderr;
  const run = (...lines: readonly string[]): void => lines.forEach((line) => ok(...line.split(' ')));
  try {
    for (const line of [
      ...[
        `link add ${own} address 02:00:00:00:00:01 mtu 1400 up type bridge`,
        `link add ${port} mtu 1400 master ${own} up type veth peer name ${card}`,
      ],
      ...[`link set ${card} up`, `addr add 10.98.16.1/24 dev ${own}`, `route add 10.98.17.0/24 dev ${own}`],
      ...[`route add 10.98.18.5/32 dev ${own}`, `neigh add proxy 10.98.16.50 dev ${own}`],
      `neigh add 10.98.16.60 lladdr 02:00:00:00:00:60 dev ${own}`,
    ])
      ip(line);
    execFileSync('sysctl', ['-qw', `net.ipv4.conf.${own}.forwarding=1`]);
    nft(`add table inet ${own}; add chain inet ${own} pstrt.${own}; add chain inet incus pstrt.${own}`);
    const before = state();

    const bare = 'ipv4.address=none ipv6.address=none';
    expect(refusal(`network create ${own} ${bare}`)).toContain('already exists');
    expect(refusal(`network create hx${tag} ${bare} bridge.external_interfaces=${port}`)).toContain(`already a port of "${own}"`);
    run(`network create ${own} --type=physical parent=${own} mtu=1300`, `network create shared --type=macvlan parent=${card}`);
    run('launch bb guest');
    for (const options of [
      ...[`network=${own}`, 'network=shared', `nictype=bridged parent=${own} ipv4.routes=10.98.17.0/24`],
      `nictype=routed parent=${own} ipv4.address=10.98.16.50`,
    ])
      run(`config device add guest n nic ${options}`, 'config device remove guest n');
    const add = 'config device add guest n nic';
    for (const options of [`network=${bridge} ipv4.routes=10.98.17.0/24`, 'nictype=routed ipv4.address=10.98.18.5'])
      expect(refusal(`${add} ${options}`)).toContain('The host already has a route');
    expect(refusal(`${add} nictype=routed parent=${own} ipv4.address=10.98.16.60`)).toContain('in use on parent network');
    run('delete -f guest', 'network delete shared', `network delete ${own}`);
    expect(state()).toEqual(before);
  } finally {
    dnsmasq.kill();
    for (const name of [own, port]) spawnSync('ip', ['link', 'delete', name]);
    spawnSync('nft', [`delete table inet ${own}; delete chain inet incus pstrt.${own}`]);
  }
});

const incus = (line: string): string => ok(...line.split(' ')).trim();
const pidOf = (instance: string): string => /^PID: (\d+)/m.exec(ok('info', instance))?.[1] ?? '';
/** Runs Python in the network namespace of a container. */
const python = (instance: string, ...lines: readonly string[]): string =>
  execFileSync('nsenter', ['-n', '-t', pidOf(instance), 'python3', '-c', ['from socket import *', ...lines].join('\n')], {
    encoding: 'utf8',
  }).trim();

test('a physical NIC whose parent is a bridge becomes its port, with a MAC address that lasts', () => {
  const mac = (): string => incus('exec port -- cat /sys/class/net/eth0/address');
  incus('launch bb port');
  incus(`config device add port n nic nictype=physical parent=${bridge} name=eth0`);
  const first = mac();
  incus('restart -f port');
  expect(mac()).toBe(first);
  ok('exec', 'port', '--', 'sh', '-c', 'ip addr add 10.98.7.70/24 dev eth0 && ping -c1 -W5 10.98.7.1');
  const hostName = incus('config get port volatile.n.host_name');
  expect(ip(`link show ${hostName}`)).toContain(`master ${bridge}`);
  incus('config device remove port n');
  expect(ip('link show')).not.toContain(hostName);
});

test('a UDP client that keeps its socket follows a changed forward', () => {
  incus('launch bb udp');
  incus(`config device add udp n nic network=${bridge} name=eth0`);
  ok('exec', 'udp', '--', 'sh', '-c', 'ip link set eth0 up; for n in 71 72; do ip addr add 10.98.7.$n/24 dev eth0; done');
  ip(`route add 10.98.40.1 dev ${bridge}`);
  const send =
    'from socket import *; s = socket(AF_INET, SOCK_DGRAM); s.bind(("10.98.7.1", 4000)); s.sendto(b"hello", ("10.98.40.1", 4001))';
  const receivedAt = (address: string): string =>
    python(
      'udp',
      `s = socket(AF_INET, SOCK_DGRAM); s.bind(("${address}", 4001)); s.settimeout(5)`,
      `import subprocess, sys; subprocess.run(["nsenter", "-n", "-t", "${process.pid}", sys.executable, "-c", '${send}'])`,
      'print(s.recv(9).decode())',
    );
  incus(`network forward create ${bridge} 10.98.40.1 target_address=10.98.7.71`);
  expect(receivedAt('10.98.7.71')).toBe('hello');
  incus(`network forward set ${bridge} 10.98.40.1 target_address=10.98.7.72`);
  expect(receivedAt('10.98.7.72')).toBe('hello');
});

test('proxy entries that went with the carrier of their parent come back', async () => {
  for (const end of [foreign, `${foreign}p`]) ip(`link set ${end} up`);
  execFileSync('sysctl', ['-qw', `net.ipv4.conf.${foreign}.forwarding=1`]);
  incus('launch bb proxied');
  incus(`config device add proxied n nic nictype=routed parent=${foreign} ipv4.address=10.98.41.2`);
  // Older kernels do this themselves.
  ip(`neigh delete proxy 10.98.41.2 dev ${foreign}`);
  ip(`link set ${foreign}p down`);
  await until(() => ip('neigh show proxy') !== '', 2_000, 'the proxy entry');
  expect(ip('neigh show proxy')).toContain(`10.98.41.2 dev ${foreign}`);
});

test('a virtual function that is busy at first still gets its MAC address', async () => {
  const [name, holder, mac] = [`hv${tag}`, `hw${tag}`, '02:00:00:00:00:77'];
  // A macvlan stands in for it: it refuses the address while a different one has it.
  ip(`link add ${holder} link ${foreign} address ${mac} up type macvlan`);
  ip(`link add ${name} link ${foreign} up type macvlan`);
  setTimeout(() => ip(`link delete ${holder}`), 300);
  await prepareFunction(name, { parent: foreign, vlan: 0, isFiltered: false }, mac);
  expect(ip(`link show ${name}`)).toContain(mac);
});

test("a user of the host who is a container's root cannot pass to its staged volumes", () => {
  incus('storage volume create default data');
  // It must be in /etc/subuid.
  const id = 900_000_000;
  ok('init', 'bb', 'mapped', '-c', 'security.idmap.isolated=true', '-c', `raw.idmap=both ${id} 0`);
  incus('storage volume attach default data mapped /data');
  // The stage exists only during the start.
  const [devices, passed] = [join(daemon.dir, 'devices/mapped'), join(daemon.dir, 'passed')];
  const asUser = `setpriv --reuid ${id} --regid ${id} --clear-groups`;
  const probe = `for path in ${devices} ${devices}/stage; do ${asUser} test -x $path; echo $?; done; test -d ${devices}/stage/0 && echo staged`;
  ok('config', 'set', 'mapped', `raw.lxc=lxc.hook.start-host = sh -c '(${probe}) >${passed}'`);
  incus('start mapped');
  expect(incus('exec mapped -- cat /proc/mounts')).toContain(' /data ');
  expect(readFileSync(passed, 'utf8')).toBe('0\n1\nstaged\n');
  expect(existsSync(join(devices, 'stage'))).toBe(false);
});

const mesh = `hn${tag}`;

test('a rebuilt guest of a mesh network gets its IPv6 address with a new DHCP identity', async () => {
  incus(`network create ${mesh} --type=mesh ipv4.address=10.98.42.1/24 ipv6.address=fd42:97::1/64 ipv6.dhcp.stateful=true`);
  incus(`launch bb first -n ${mesh} -d eth0,ipv6.address=fd42:97::77`);
  const answerTo = async (duid: string): Promise<string> => {
    await until(() => /fe80(?!.*tentative)/.test(incus('exec first -- ip -6 addr show eth0')), 2_000, 'a link-local address');
    // With a DUID, an IA_NA and rapid commit.
    const solicit = `01000001 000100120004${duid.repeat(16)} 0003000c000000010000000000000000 000e0000`;
    return python(
      'first',
      's = socket(AF_INET6, SOCK_DGRAM); s.bind(("::", 546)); s.settimeout(10)',
      `s.sendto(bytes.fromhex("${solicit}"), ("ff02::1:2", 547, 0, if_nametoindex("eth0")))`,
      'print(s.recv(999).hex())',
    );
  };
  expect(await answerTo('aa')).toMatch(/fd4200970{22}77/);
  incus('rebuild -f bb first');
  expect(await answerTo('bb')).toMatch(/fd4200970{22}77/);
});

test('no frame with a VLAN tag passes between the guests of a mesh network with ACLs', () => {
  const open = 'socket(AF_PACKET, SOCK_RAW, htons(3)); s.bind(("eth0", 3))';
  const frames = '[("81000000", b"one"), ("8100000081000000", b"two"), ("", b"end")]';
  const send = `from socket import *; s = ${open}; [s.send(bytes.fromhex("ff" * 6 + "020000000088" + tags + "88b5") + b"." * 50 + name) for tags, name in ${frames}]`;
  const passed = (from: string, to: string): string =>
    python(
      to,
      `s = ${open}; s.settimeout(5); frame = b""`,
      `import subprocess, sys; subprocess.run(["nsenter", "-n", "-t", "${pidOf(from)}", sys.executable, "-c", '${send}'])`,
      'while not frame.endswith(b".end"):',
      '  frame = s.recv(999)',
      '  if b"." * 50 in frame: print(frame[-3:].decode(), end=" ")',
    );
  incus(`launch bb second -n ${mesh}`);
  expect(passed('first', 'second')).toBe('one two end');
  // As a port of an earlier release.
  ip(`link set ${incus('config get first volatile.eth0.host_name')} group 0`);
  incus('network acl create closed');
  incus(`network set ${mesh} security.acls=closed`);
  incus('restart -f second');
  expect([passed('first', 'second'), passed('second', 'first')]).toEqual(['end', 'end']);
});

test('full packets of a guest that cannot be given the lower MTU of its mesh network still arrive', async () => {
  const mesh = `hz${tag}`;
  ok('network', 'create', mesh, '--type=mesh', 'ipv4.address=10.98.9.1/24', 'ipv6.address=fd42:99::1/64', 'bridge.mtu=1450');
  const [stale, peer] = ['stale', 'follower'].map((name) => {
    ok('launch', 'bb', name, '--network', mesh);
    const { pid } = JSON.parse(ok('query', `/1.0/instances/${name}/state`)) as { pid: number };
    return (script: string): string => execFileSync('nsenter', [`--net=/proc/${pid}/ns/net`, 'sh', '-ec', script], { encoding: 'utf8' });
  });
  // The daemon finds a NIC by its MAC address, so this one is out of its reach, like that of a VM without an agent.
  stale!('ip link set eth0 address 02:00:00:00:99:01 up; ip addr add 10.98.9.101/24 dev eth0; ip addr add fd42:99::101/64 dev eth0 nodad');
  peer!('ip link set eth0 up; ip addr add 10.98.9.102/24 dev eth0; ip addr add fd42:99::102/64 dev eth0 nodad');
  const hasRules = (): boolean => spawnSync('nft', ['list', 'chain', 'bridge', 'incus', 'oversized']).status === 0;
  ok('network', 'set', mesh, 'bridge.mtu=1350');
  await until(() => ok('query', '/1.0/warnings?recursion=1').includes('to give it the MTU 1350'), 4000, 'the warning');
  expect(stale!('ip link show eth0') + peer!('ip link show eth0')).toMatch(/mtu 1450[^]*mtu 1350/);
  for (const address of ['10.98.9.102', 'fd42:99::102'])
    for (const bytes of [1400, 3000]) {
      stale!('ip route flush cache; ip -6 route flush cache');
      // The first packet may be answered with the MTU.
      const ping = `ping -c1 -W1 -s ${bytes} ${address}`;
      expect(ok('exec', 'stale', '--', 'sh', '-c', `${ping} || ${ping} || ${ping} || ${ping}`)).toContain(' 0% packet loss');
    }
  expect(hasRules()).toBe(true);
  ok('network', 'set', mesh, 'bridge.mtu=1450');
  await until(() => !hasRules(), 4000, 'the removal of the rules');
  ok('delete', '--force', 'stale', 'follower');
  ok('network', 'delete', mesh);
});
