import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { type Client, programOf, stockClient70, type TestDaemon } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { machineFiles, machinesAreUsable } from '../fixtures/machine.js';
import { launchOnOvn, startOvnDaemon, UPLINK } from '../fixtures/ovn-daemon.js';
import { ovnMissing, OvnStack } from '../fixtures/ovn-stack.js';
import { describeUnless, testIf } from '../fixtures/skip.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

/** Network features of Incus 7.0 with real containers. Needs root. To forward a port of a VM, set INCUS_AGENT_PATH to agents of 7.0.2. */

jest.setTimeout(120_000);

const children: ChildProcess[] = [];
let images: string;

beforeAll(async () => {
  images = mkdtempSync(join(tmpdir(), 'incus-ts-net-'));
  await networkedBusyboxImage(images);
});
afterAll(() => {
  for (const child of children) child.kill();
  rmSync(images, { recursive: true });
});

/** Starts a program that runs until the tests end. @returns Its output so far. */
function background(program: string, args: readonly string[], env: Readonly<Record<string, string>> = {}): () => string {
  const child = spawn(program, args, { env: { ...process.env, ...env } });
  children.push(child);
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += chunk.toString()));
  return () => output;
}

/** Runs `incus port-forward` until the tests end. */
async function forward(
  { dir }: TestDaemon,
  instance: string,
  target: string,
  client: Client = 'ours',
): Promise<{ readonly open: () => Socket; readonly output: () => string }> {
  const output = background(programOf(client), ['port-forward', instance, target, '0'], {
    INCUS_DIR: dir,
    INCUS_CONF: join(images, client),
  });
  const port = (): number => Number(/Forwarding 127\.0\.0\.1:(\d+) to /.exec(output())?.[1]);
  await until(() => port() > 0, 10_000, 'the listener of the client');
  return { open: () => connect(port(), '127.0.0.1'), output };
}

describe('incus port-forward', () => {
  let cluster: FakeCluster;

  /** Port 7 is an echo, and port 25 sends a greeting and closes. */
  const SERVERS = `const { createServer } = require('node:net');
    createServer({ allowHalfOpen: true }, (socket) => socket.on('error', () => {}).pipe(socket)).listen(7, '::');
    createServer((socket) => socket.end('220 ready')).listen(25, '127.0.0.1', () => console.log('listening'));`;

  beforeAll(async () => {
    cluster = await FakeCluster.startReal('ports', 2);
    for (const member of ['m1', 'm2']) cluster.ok(1, 'storage', 'create', 'default', 'dir', '--target', member);
    cluster.ok(1, 'storage', 'create', 'default', 'dir');
    cluster.ok(2, 'image', 'import', `${images}/image.tar.xz`, '--alias', 'box');
    cluster.ok(2, 'launch', 'box', 'web', '--storage', 'default', '--target', 'm2');
    const { pid } = JSON.parse(cluster.ok(2, 'query', '/1.0/instances/web/state')) as { pid: number };
    const output = background('nsenter', ['-t', String(pid), '-n', process.execPath, '-e', SERVERS]);
    await until(() => output().includes('listening'), 10_000, 'the servers in the container');
  });
  afterAll(async () => {
    cluster.ok(2, 'delete', '--force', 'web');
    await cluster.dispose();
  });

  test.each([
    [2, '7'],
    [1, '[::1]:7'],
  ])('through m%d, a client that has finished sending to %s gets the whole answer', async (member, target) => {
    const { open } = await forward(cluster.member(member), 'web', target);
    const sent = 'x'.repeat(8_000_000);
    const answers = await Promise.all([1, 2, 3].map(() => text(open().end(sent))));
    expect(answers.map((answer) => answer === sent)).toEqual([true, true, true]);
  });

  testIf(stockClient70() !== undefined, 'needs the 7.0 client')('the stock client gets a greeting through a different member', async () => {
    const { open } = await forward(cluster.member(1), 'web', '25', '7.0');
    expect([await text(open()), await text(open())]).toEqual(['220 ready', '220 ready']);
  });

  test('a port that is open only on the host is closed for the instance', async () => {
    const server = createServer((socket) => socket.end('host'));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    try {
      const { open, output } = await forward(cluster.member(1), 'web', String((server.address() as AddressInfo).port));
      expect(await text(open())).toBe('');
      await until(() => output().includes('in the instance: Connection refused'), 5_000, 'the error of the client');
    } finally {
      server.close();
    }
  });

  test('a connection ends when the instance stops', async () => {
    const socket = (await forward(cluster.member(1), 'web', '7')).open();
    socket.write('ping');
    expect(String(await once(socket, 'data'))).toBe('ping');
    cluster.ok(1, 'stop', '--force', 'web');
    await once(socket, 'end');
  });
});

describeUnless(ovnMissing())('with Open vSwitch', () => {
  let stack: OvnStack;
  let daemon: TestDaemon;

  const ok = (line: string): string => daemon.ok(line.split(' '), { client: 'ours' }).trim();
  const refusal = (line: string): string => daemon.incus(line.split(' '), { client: 'ours' }).stderr;
  const sh = (script: string): string => execFileSync('sh', ['-ec', script], { encoding: 'utf8' }).trim();
  const vsctl = (line: string): string => stack.vsctl(...line.split(' ')).trim();
  const inside = (name: string, script: string): string => daemon.ok(['exec', name, '--', 'sh', '-ec', script], { client: 'ours' });
  const pings = (from: string, to: string): boolean => daemon.incus(`exec ${from} -- ping -c1 -W1 ${to}`.split(' ')).status === 0;
  const reaches = (from: string, to: string): Promise<void> => until(() => pings(from, to), 10_000, `an answer from ${to}`);
  const hostName = (name: string, device = 'eth0'): string => ok(`config get ${name} volatile.${device}.host_name`);
  const vlansOf = (port: string): string[] => vsctl(`get port ${port} vlan_mode tag trunks`).split('\n');

  beforeAll(async () => {
    stack = await OvnStack.start();
    daemon = await startOvnDaemon(stack, images);
    ok('network create ovs0 bridge.driver=openvswitch bridge.mtu=1400 ipv4.address=10.119.0.1/24 ipv6.address=fd42:119::1/64');
    sh('ethtool -K ovs0 tx off');
    launchOnOvn(daemon, 'a', 'ovs0');
    launchOnOvn(daemon, 'b', 'ovs0', ['ipv4.address=10.119.0.12']);
  });
  afterAll(async () => {
    await daemon.dispose();
    await stack.stop();
  });

  test('instances on a managed bridge get DHCP and its MTU, and reach each other after a restart of the daemon', async () => {
    expect(inside('a', 'cat /sys/class/net/eth0/mtu')).toBe('1400\n');
    expect(vlansOf(hostName('a'))).toEqual(['access', '0', '[]']);
    await daemon.crash();
    await daemon.launch();
    await reaches('a', '10.119.0.12');
    await reaches('b', '10.119.0.1');
  });

  test('ACLs of the network apply, and those of a NIC are refused', async () => {
    ok('network acl create none');
    ok('network set ovs0 security.acls=none');
    expect(pings('b', '10.119.0.1')).toBe(false);
    ok('network unset ovs0 security.acls');
    await reaches('b', '10.119.0.1');
    expect(refusal('config device set a eth0 security.acls=none')).toContain('"security.acls" has no effect on "ovs0"');
  });

  test('VLANs of an unmanaged bridge keep NICs apart, and its own ports are left alone', async () => {
    vsctl(
      'add-br theirs -- set bridge theirs datapath_type=netdev -- add-port theirs patch0 -- set interface patch0 type=patch options:peer=x',
    );
    const add = 'config device add a eth1 nic nictype=bridged parent=theirs';
    expect(refusal(`${add} security.mac_filtering=true`)).toContain('"security.mac_filtering" has no effect on "theirs"');
    expect(refusal(`${add} vlan=none`)).toContain('vlan=none needs vlan.tagged');
    expect(refusal(`${add} host_name=patch0`)).toContain('Open vSwitch already has a port "patch0"');
    expect(refusal('network create theirs bridge.driver=openvswitch')).toContain('already exists');
    const address = (name: string, last: number): string => inside(name, `ip link set eth1 up; ip addr add 10.119.5.${last}/24 dev eth1`);
    ok(`${add} vlan=5 vlan.tagged=7-9,20`);
    ok('config device add b eth1 nic nictype=bridged parent=theirs vlan=5');
    expect(vlansOf(hostName('a', 'eth1'))).toEqual(['native-untagged', '5', '[7, 8, 9, 20]']);
    address('a', 1);
    address('b', 2);
    await reaches('a', '10.119.5.2');
    ok('config device set b eth1 vlan=6');
    address('b', 2);
    expect(pings('a', '10.119.5.2')).toBe(false);
    for (const name of ['a', 'b']) ok(`config device remove ${name} eth1`);
    expect(vsctl('list-ports theirs')).toBe('patch0');
  });

  test('tunnels and external interfaces become ports, unless a different bridge has them', () => {
    sh('ip link add ext0 type veth peer name ext1');
    vsctl('add-port theirs ext1');
    expect(refusal('network set ovs0 bridge.external_interfaces=ext1')).toContain('already a port of "theirs"');
    const own = (): string[] => vsctl('list-ports ovs0').match(/^(ext|ovs0).*/gm) ?? [];
    ok('network set ovs0 bridge.external_interfaces=ext0 tunnel.t.protocol=vxlan tunnel.t.local=10.117.5.1 tunnel.t.remote=10.117.5.2');
    expect(own()).toEqual(['ext0', 'ovs0-t']);
    ok('network set ovs0 bridge.external_interfaces= tunnel.t.protocol= tunnel.t.local= tunnel.t.remote=');
    expect([own(), vsctl('port-to-br ext1'), existsSync('/sys/class/net/ovs0-t')]).toEqual([[], 'theirs', false]);
    sh('ip link del ext0');
  });

  test('bursts and the queueing discipline of a running NIC change', () => {
    const show = (what: string): string => sh(`tc ${what} show dev ${hostName('a')}`);
    ok('config device set a eth0 limits.ingress=2Mbit limits.ingress.burst=10Mbit limits.ingress.bucket=5Mbit queue.discipline=pfifo');
    expect(show('class')).toMatch(/rate 2Mbit ceil 10Mbit burst 62(5000|4999)b/);
    expect(show('qdisc')).toMatch(/qdisc pfifo \w+: parent 1:10/);
    ok('config device set a eth0 limits.ingress= limits.ingress.burst= limits.ingress.bucket=');
    expect(show('qdisc')).toMatch(/^qdisc pfifo 1: root[^\n]*$/);
    expect(refusal('config device set a eth0 limits.max=2Mbit limits.max.burst=4Mbit limits.max.bucket=1Mbit')).toContain('no effect');
    ok('config device set a eth0 limits.egress=900Mbit');
    expect(vsctl(`get interface ${hostName('a')} ingress_policing_rate`)).toBe('900000');
    ok('config device unset a eth0 queue.discipline');
    expect(show('qdisc')).toMatch(/^qdisc noqueue 0: root/);
  });

  test.each([
    ['', ''],
    [' with a password', 'secret'],
  ])('a router learns the addresses of running instances by BGP unnumbered%s', async (_how, password) => {
    const control = join(images, 'bird.ctl');
    const routes = (): string => spawnSync('birdc', ['-s', control, 'show', 'route'], { encoding: 'utf8' }).stdout;
    const far = `nsenter --net=${images}/far`;
    sh(`touch ${images}/far; unshare --net=${images}/far true; ip link add near0 type veth peer name far0 netns ${images}/far`);
    const up = (ip: string, link: string, last: number): string =>
      sh(`${ip} link set ${link} addrgenmode none; ${ip} addr add fe80::${last}/64 dev ${link} nodad; ${ip} link set ${link} up`);
    up('ip', 'near0', 1);
    up(`${far} ip`, 'far0', 2);
    const channels = 'ipv4 { import all; export none; extended next hop on; }; ipv6 { import all; export none; };';
    const session = `local as 65000; neighbor fe80::1%far0 as 65010; passive; ${password && `password "${password}";`} ${channels}`;
    const protocols = `protocol device {} protocol radv { interface "far0" { default lifetime 0; }; } protocol bgp incus { ${session} }`;
    writeFileSync(join(images, 'bird.conf'), `router id 10.0.0.2; ${protocols}`);
    const router = spawn('nsenter', [`--net=${images}/far`, 'bird', '-f', '-c', join(images, 'bird.conf'), '-s', control]);
    try {
      ok('config set core.bgp_address=:179 core.bgp_asn=65010 core.bgp_routerid=10.0.0.1');
      const peer = `bgp.peers.r.interface=near0 bgp.peers.r.asn=65000 bgp.peers.r.password=${password}`;
      ok(`network set ovs0 bgp.ipv4.instances=true bgp.ipv6.instances=true ${peer}`);
      const leased = /inet (\S+)\//.exec(inside('a', 'ip -4 addr show eth0'))?.[1];
      const wanted = [`${leased}/32`, '10.119.0.12/32', '/128', 'via fe80::1 on far0'];
      await until(() => wanted.every((text) => routes().includes(text)), 30_000, 'the routes to the instances');
      ok('stop --force b');
      await until(() => !routes().includes('10.119.0.12/32'), 5_000, 'the end of the route');
      ok('start b');
    } finally {
      ok('config unset core.bgp_address');
      router.kill();
      await once(router, 'exit');
      sh(`ip link del near0; umount ${images}/far`);
    }
  });

  testIf(machinesAreUsable(), 'needs root and QEMU on x86_64')(
    'a VM gets a port, disciplines for its queues, disk bursts, and a USB NIC on OVN',
    async () => {
      ok(`network create blue --type=ovn network=${UPLINK} ipv4.address=10.118.0.1/24 ipv4.nat=true ipv6.address=none`);
      ok(`image import ${machineFiles().image} --alias vm`);
      ok('create vm v --vm -c security.secureboot=false -c limits.memory=256MiB --network ovs0');
      ok('config device set v eth0 queue.discipline=pfifo');
      ok('config device add v usb0 nic network=blue io.bus=usb limits.max=10Mbit limits.max.bucket=2Mbit');
      ok('config device override v root limits.read=100MiB limits.read.burst=200MiB limits.read.burst.length=10s');
      ok('start v');
      const queues = (): string => sh(`tc qdisc show dev ${hostName('v')}`);
      expect(vsctl(`port-to-br ${hostName('v')}`)).toBe('ovs0');
      expect(queues()).toMatch(/^qdisc mq 1: root[^]*qdisc pfifo \w+: parent 1:2/);
      expect(readFileSync(join(daemon.dir, 'run/v/qemu.conf'), 'utf8')).toContain('usb-net');
      expect(stack.nbctl('--bare', '--columns=bandwidth', 'list', 'qos')).toContain('burst=2000 rate=10000');
      ok('config device set v eth0 queue.discipline=bfifo');
      expect(queues()).toMatch(/^qdisc mq 1: root[^]*qdisc bfifo \w+: parent 1:2/);
      ok('config device set v root limits.write=100iops limits.write.burst=500iops limits.read.burst= limits.read.burst.length=');
      if (process.env['INCUS_AGENT_PATH'] !== undefined) {
        await until(
          () => daemon.incus(['exec', 'v', '--', 'ip', 'link', 'set', 'lo', 'up']).status === 0,
          100_000,
          'the agent',
          SLOW_POLL_MS,
        );
        void daemon.incusInBackground(['exec', 'v', '--', 'sh', '-c', 'while true; do nc -l -p 90 -e echo vm; done']);
        const { open } = await forward(daemon, 'v', '90');
        await until(async () => (await text(open())) === 'vm\n', 20_000, 'the greeting of the VM', SLOW_POLL_MS);
      }
      ok('delete --force v');
    },
    170_000,
  );

  test('the driver of an idle bridge can change, and a deleted bridge leaves nothing', () => {
    expect(refusal('network set ovs0 bridge.driver=native')).toContain('runs on the network. Stop it first');
    ok('delete --force a b');
    expect(vsctl('list-ports ovs0')).toBe('');
    const kinds = (): boolean[] => [existsSync('/sys/class/net/ovs0/bridge'), vsctl('list-br').includes('ovs0')];
    ok('network set ovs0 bridge.driver=native');
    expect(kinds()).toEqual([true, false]);
    ok('network set ovs0 bridge.driver=openvswitch');
    expect(kinds()).toEqual([false, true]);
    ok('network delete ovs0');
    expect([existsSync('/sys/class/net/ovs0'), vsctl('list-br').includes('ovs0')]).toEqual([false, false]);
  });
});
