import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { machineFiles } from '../fixtures/machine.js';
import { killDnsmasqs } from '../fixtures/mesh-pair.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';
import { Lan } from '../harness/daemons/lan.js';
import { ROOT } from '../harness/root.js';

/** Two servers with running containers on a mesh network form a cluster, and a VM migrates live in it. Each test builds on those before it. */

jest.setTimeout(900_000);
const [CLIENT, FLOATING, ROUTED] = [2, '10.0.0.100', '192.0.2.100'];
let lan: Lan;
let m1: TestDaemon;
let m2: TestDaemon;

const ok = (server: TestDaemon, words: string): string => server.ok(words.split(' '), { client: 'ours' }).trim();
const sh = (name: string, script: string, server = m1) => server.incus(['exec', name, '--', 'sh', '-ec', script], { client: 'ours' });
const untilWorks = (name: string, script: string, server = m1): Promise<void> =>
  until(() => sh(name, script, server).status === 0, 120_000, `"${script}" to work in ${name}`, SLOW_POLL_MS);
const holds = (at: number): boolean => spawnSync('ip', ['-n', lan.machine(at), '-o', 'address', 'show', 'to', FLOATING]).stdout.length > 0;

async function startServer(at: number): Promise<TestDaemon> {
  const environment = { INCUS_AGENT_PATH: machineFiles().agents };
  const server = await TestDaemon.start({ name: `mesh-joins-${at + 1}`, within: lan.withOwnSys(at), environment });
  execFileSync(process.execPath, [join(ROOT, 'tools/busybox-image.mjs'), join(server.dir, 'dhcp-image')]);
  ok(server, `image import ${join(server.dir, 'dhcp-image/image.tar.xz')} --alias dhcp`);
  ok(server, 'storage create pool dir');
  ok(server, 'network create net0 --type=mesh ipv4.address=10.77.0.1/24 ipv4.nat=true ipv6.address=none raw.dnsmasq=no-resolv');
  ok(server, 'profile device add default root disk path=/ pool=pool');
  ok(server, 'profile device add default eth0 nic network=net0');
  return server;
}

/** A TCP connection to an echo server. */
function connect([program = '', ...args]: readonly string[], address: string) {
  const client = spawn(program, [...args, 'busybox', 'nc', address, '80'], { stdio: ['pipe', 'pipe', 'inherit'] });
  let heard = '';
  client.stdout.on('data', (chunk: Buffer) => (heard += chunk.toString()));
  return {
    echo(word: string): Promise<void> {
      client.stdin.write(`${word}\n`);
      return until(() => heard.includes(word), 30_000, `${address} to echo "${word}"`);
    },
    close: () => client.kill('SIGKILL'),
  };
}

beforeAll(async () => {
  lan = Lan.make(`itj${process.pid}`, 3);
  [m1, m2] = await Promise.all([startServer(0), startServer(1)]);
});

afterAll(async () => {
  for (const server of [m2, m1]) server.incus(['stop', '--all', '--force']);
  for (const server of [m2, m1]) {
    await server.crash();
    killDnsmasqs(server);
    await server.discard();
  }
  lan.dispose();
});

test('a server joins only when the addresses of its instances are free, and they keep them', async () => {
  ok(m1, 'launch dhcp c1 --device eth0,ipv4.address=10.77.0.7');
  ok(m2, 'network set net0 ipv4.dhcp.ranges=10.77.0.7-10.77.0.7');
  ok(m2, 'launch dhcp c2');
  await untilWorks('c2', 'grep nameserver /etc/resolv.conf', m2);
  ok(m1, `config set core.https_address ${lan.address(0)}:8443`);
  ok(m1, 'cluster enable m1');
  const body = JSON.stringify({
    ...{ enabled: true, server_name: 'm2', server_address: `${lan.address(1)}:8443`, cluster_address: `${lan.address(0)}:8443` },
    cluster_certificate: readFileSync(join(m1.dir, 'cluster.crt'), 'utf8'),
    cluster_token: ok(m1, 'cluster add m2 --quiet').split('\n').at(-1),
  });
  const request = ['query', '--wait', '-X', 'PUT', '/1.0/cluster', '-d', body];
  expect(m2.incus(request, { client: 'ours' }).stderr).toContain('has 10.77.0.7 on network "net0", which belongs to instance "c1"');
  ok(m1, 'config device set c1 eth0 ipv4.address=10.77.0.8');
  ok(m1, 'restart --force c1');
  m2.ok(request, { client: 'ours' });
  await untilWorks('c1', 'ping -c1 -W1 c2 | grep "from 10.77.0.7"');
  await untilWorks('c2', 'ping -c1 -W1 c1');
});

test('a hot-plugged NIC has the MTU of the network', () => {
  ok(m1, 'network create net1 --type=mesh ipv4.address=10.78.0.1/24 ipv6.address=none raw.dnsmasq=no-resolv');
  ok(m1, 'config device add c2 eth1 nic network=net1');
  expect(sh('c2', 'cat /sys/class/net/eth1/mtu').stdout.trim()).toBe('1370');
});

test('a floating address is held only while it has a target', async () => {
  ok(m1, `network forward create net0 ${FLOATING} target_address=10.77.0.8`);
  await until(() => holds(0) || holds(1), 30_000, 'a member to hold the address');
  ok(m1, `network forward unset net0 ${FLOATING} target_address`);
  await until(() => !holds(0) && !holds(1), 30_000, 'the address to be released');
  expect(ok(m1, 'network forward list net0 -f csv')).toContain(FLOATING);
});

test('a VM keeps its connections with a container and through a forward when it migrates live', async () => {
  ok(m1, `image import ${machineFiles().image} --alias tiny`);
  const keys = '-c security.secureboot=false -c migration.stateful=true -c limits.memory=256MiB';
  ok(m1, `launch tiny v1 --vm --target m2 -d root,size=200MiB -d eth0,ipv4.address=10.77.0.9 ${keys}`);
  ok(m1, `network forward create net0 ${ROUTED} target_address=10.77.0.9`);
  // A connection that enters at the VM's own member would end with the migration.
  execFileSync('ip', ['-n', lan.machine(CLIENT), 'route', 'add', ROUTED, 'via', lan.address(0)]);
  await untilWorks('v1', 'ping -c1 -W1 c1');
  expect(sh('v1', 'cat /sys/class/net/eth0/mtu').stdout.trim()).toBe('1370');
  await untilWorks('v1', 'nc -ll -p 80 -e cat </dev/null >/dev/null 2>&1 & netstat -ltn | grep :80');
  const { pid } = JSON.parse(ok(m1, 'query /1.0/instances/c1/state')) as { pid: number };
  const connections = [connect(['nsenter', '--net', `--target=${pid}`], '10.77.0.9'), connect(lan.on(CLIENT), ROUTED)];
  try {
    for (const connection of connections) await connection.echo('before');
    expect(await m1.incusInBackground(['move', 'v1', '--target', 'm1'])).toBe(0);
    for (const connection of connections) await connection.echo('after');
  } finally {
    for (const connection of connections) connection.close();
  }
  expect(ok(m1, 'list v1 -f csv -c sL')).toBe('RUNNING,m1');
});

test('a running VM and a running container get a lower MTU', async () => {
  ok(m1, 'network set net0 bridge.mtu=1400');
  for (const name of ['v1', 'c1']) await untilWorks(name, 'grep -x 1400 /sys/class/net/eth0/mtu');
});
