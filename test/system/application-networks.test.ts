/** Names, shared networks and published ports of application containers on mesh networks. */
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, statSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { type CommandResult, TestDaemon } from '../fixtures/daemon.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(60_000);

/** The host's address on a LAN, and that of a client there. */
const [HOST, CLIENT, LAN] = ['198.51.100.1', '198.51.100.2', `appnet${process.pid}`];
const [WEB_FRONT, WEB_BACK, DB] = ['10.141.1.10', '10.141.2.10', '10.141.2.20'];

let registry: OciRegistry;
let daemon: TestDaemon;
const dnsServers: ChildProcess[] = [];

const attempt = (args: readonly string[], input = ''): CommandResult =>
  daemon.incus(args, { client: 'ours', env: registry.environment, input });
const ours = (...args: string[]): string => daemon.ok(args, { client: 'ours', env: registry.environment }).trim();
const inside = (name: string, script: string): string => ours('exec', name, '--', 'sh', '-c', script);
const launch = (name: string, config: object, devices: object = {}, ...flags: string[]): CommandResult =>
  attempt(['launch', 'test:box', name, ...flags], JSON.stringify({ config, devices }));
const launched = (...args: Parameters<typeof launch>): void => expect(launch(...args)).toMatchObject({ status: 0, stderr: '' });
const nic = (network: string, options: object = {}): object => ({ type: 'nic', network, ...options });
const proxy = (listen: string, connect: string): object => ({
  type: 'proxy',
  listen,
  connect,
  'connect.nic': 'true',
  'connect.source': 'client',
});
const onHost = (...words: string[]): string => spawnSync('timeout', ['10', ...words], { encoding: 'utf8' }).stdout.trim();
const onLan = (...words: string[]): string => onHost('ip', 'netns', 'exec', LAN, ...words);
const addressesIn = (text: string): string[] => [...text.matchAll(/^Address: ([\d.]+)$/gm)].map(([, address = '']) => address).sort();
/** Without the search list. */
const lookup = (name: string, host: string): string[] => addressesIn(inside(name, `nslookup -type=a ${host}. 127.0.0.11; true`));
const serves = (name: string, url: string): Promise<unknown> =>
  until(() => attempt(['exec', name, '--', 'wget', '-qO-', url]).status === 0, 20_000, `${url} in ${name}`);

/** A process in the container's network namespace. */
const pidIn = (name: string): string => String(Number.parseInt(readFileSync(join(daemon.dir, 'run', name, 'dhcp'), 'utf8')));

/** Serves `blocked.test` on port 53 of all addresses of a container. BusyBox has no DNS server. */
async function serveDns(name: string): Promise<void> {
  const flags = ['--no-daemon', '--conf-file=', '--no-resolv', '--no-hosts', '--address=/blocked.test/192.0.2.53'];
  dnsServers.push(spawn('nsenter', ['-t', pidIn(name), '-n', 'dnsmasq', ...flags], { stdio: 'ignore' }));
  const ask = ['exec', name, '--', 'nslookup', '-type=a', '-timeout=1', 'blocked.test.', '127.0.0.1'];
  await until(() => attempt(ask).stdout.includes('192.0.2.53'), 20_000, `the DNS server in ${name}`);
}

beforeAll(async () => {
  registry = await OciRegistry.start();
  daemon = await TestDaemon.start({ name: 'appnet', environment: registry.environment });
  const network = (name: string, subnet: number, config: object): object => ({
    ...{ name, type: 'mesh' },
    config: {
      'ipv4.address': `10.141.${subnet}.1/24`,
      'ipv6.address': 'none',
      'raw.dnsmasq': 'no-resolv\naddress=/outside.test/192.0.2.7',
      ...config,
    },
  });
  const preseed = {
    networks: [network('front', 1, { 'ipv4.nat': 'true' }), network('back', 2, { 'ipv4.routing': 'false' })],
    storage_pools: [{ name: 'default', driver: 'dir' }],
    profiles: [{ name: 'default', devices: { root: { type: 'disk', path: '/', pool: 'default' } } }],
  };
  daemon.ok(['admin', 'init', '--preseed'], { client: 'ours', input: JSON.stringify(preseed) });
  ours('remote', 'add', 'test', registry.url, '--protocol=oci');
  const files = { 'www/cgi-bin/peer': '#!/bin/sh\necho; echo $REMOTE_ADDR\n' };
  const script = 'exec httpd -f -h /www -p 0.0.0.0:${PORT:-80}';
  registry.publish('box', 'latest', { files, config: { Env: ['PATH=/bin'], Cmd: ['sh', '-c', script] } });
  const lan = `ip netns add ${LAN}; ip link add applan0 type veth peer name eth0 netns ${LAN}
ip address add ${HOST}/24 dev applan0; ip link set applan0 up; ip -n ${LAN} address add ${CLIENT}/24 dev eth0; ip -n ${LAN} link set eth0 up`;
  execFileSync('sh', ['-ec', lan]);
}, 120_000);

afterAll(async () => {
  for (const server of dnsServers) server.kill();
  await daemon.dispose();
  await registry.stop();
  execFileSync('sh', ['-ec', `ip link delete applan0; ip netns delete ${LAN}`]);
}, 120_000);

test('a container has its host name, hosts entries and resolver options, and routes through the network with a way out', () => {
  launched('shop-db', {}, { eth0: nic('back', { 'ipv4.address': DB, 'dns.aliases': 'db,Main_DB,db.example.com,any' }) });
  const config = {
    ...{ 'oci.hostname': 'www.example', 'oci.hosts': 'fixed=192.0.2.1,host.docker.internal=host-gateway' },
    ...{ 'oci.dns.resolver': 'true', 'oci.dns.options': 'ndots:2,rotate' },
  };
  launched('shop-web', config, {
    eth0: nic('back', { 'ipv4.address': WEB_BACK, 'dns.aliases': 'web,any' }),
    eth1: nic('front', { 'dns.aliases': 'web', 'ipv4.address': WEB_FRONT }),
  });
  const files = inside('shop-web', 'hostname; cat /etc/hostname /etc/hosts /etc/resolv.conf; ip route get 203.0.113.1');
  expect(files).toMatch(/^www\.example\nwww\.example\n/);
  expect(files).toContain(`192.0.2.1\tfixed\n10.141.1.1\thost.docker.internal\n${WEB_FRONT}\twww.example www shop-web\n${WEB_BACK}\t`);
  expect(files).toMatch(/\nnameserver 127\.0\.0\.11\nsearch incus\noptions edns0 ndots:2 rotate\n.* via 10\.141\.1\.1 /);
  expect(inside('shop-db', 'hostname -i')).toBe(DB);
  expect(inside('shop-db', 'wget -qO- http://web/cgi-bin/peer')).toBe(DB);
});

test('the resolver finds the names of all networks and passes on others, beside a DNS server of the container', async () => {
  await serveDns('shop-web');
  for (const host of ['db', 'main_db', 'shop-db', 'db.incus', 'db.example.com'])
    expect([host, lookup('shop-web', host)]).toEqual([host, [DB]]);
  expect(lookup('shop-web', 'any')).toEqual([WEB_BACK, DB]);
  expect(lookup('shop-web', 'outside.test')).toEqual(['192.0.2.7']);
  expect(inside('shop-web', 'nslookup nobody.incus; true')).toContain('NXDOMAIN');
  expect(inside('shop-web', 'nslookup -type=aaaa db. 127.0.0.11; true')).not.toMatch(/NXDOMAIN|SERVFAIL/);
  expect(inside('shop-web', `nslookup ${DB}`)).toContain('shop-db.incus');
  launched('client', { 'oci.dns.resolver': 'true', 'oci.dns.nameservers': WEB_FRONT }, { eth0: nic('front') });
  expect([lookup('client', 'web'), lookup('client', 'blocked.test'), lookup('client', 'db')]).toEqual([[WEB_FRONT], ['192.0.2.53'], []]);
});

test('an alias follows its NIC at once, and cannot take the name of a different project', async () => {
  ours('config', 'device', 'set', 'shop-db', 'eth0', 'dns.aliases=db,db.other');
  await until(() => lookup('shop-web', 'main_db').length === 0, 20_000, 'the alias to go');
  expect([lookup('shop-web', 'db.other'), lookup('shop-web', 'db.other.incus')]).toEqual([[DB], []]);
});

test('a published port shows outside clients, and works from the host, a neighbour and the service itself', async () => {
  const devices = { http: proxy('tcp:0.0.0.0:8080', 'tcp:0.0.0.0:80'), dns: proxy('udp:0.0.0.0:53', 'udp:0.0.0.0:53') };
  const all = { ...devices, 'dns-tcp': proxy('tcp:0.0.0.0:53', 'tcp:0.0.0.0:80'), eth0: nic('back'), eth1: nic('front') };
  launched('pihole', { 'oci.dns.resolver': 'true' }, all);
  await serveDns('pihole');
  const get = (host: string, port = 8080): string[] => ['busybox', 'wget', '-qO-', `http://${host}:${port}/cgi-bin/peer`];
  expect([onLan(...get(HOST)), onLan(...get(HOST, 53))]).toEqual([CLIENT, CLIENT]);
  const others = [
    onHost(...get('127.0.0.1')),
    onHost(...get(HOST)),
    ...['client', 'pihole'].map((name) => inside(name, get(HOST).join(' '))),
  ];
  for (const peer of others) expect(peer).toMatch(/^10\.141\./);
  const ask = (server: string): string[] => ['busybox', 'nslookup', '-type=a', 'blocked.test.', server];
  expect([onLan(...ask(HOST)), onHost(...ask('127.0.0.1'))].map(addressesIn)).toEqual([['192.0.2.53'], ['192.0.2.53']]);
  expect(lookup('client', 'web')).toEqual([WEB_FRONT]);
});

test('the resolver answers over TCP while the daemon is down, and published ports survive a restart of the daemon', async () => {
  await daemon.crash();
  const script = `const socket = net.connect(53, '127.0.0.11');
socket.write(Buffer.from('0014 0001 0100 0001 0000 0000 0000 02646200 0001 0001'.replaceAll(' ', ''), 'hex'));
socket.once('data', (reply) => { console.log(reply.subarray(-4).join('.')); socket.destroy(); });`;
  expect(onHost('nsenter', '-t', pidIn('shop-web'), '-n', process.execPath, '-e', script)).toBe(DB);
  await daemon.launch();
  expect(attempt(['admin', 'verify'])).toMatchObject({ status: 0 });
  expect(onLan('busybox', 'wget', '-qO-', `http://${HOST}:8080/cgi-bin/peer`)).toBe(CLIENT);
});

test('a plan names the ports that are taken, and chooses and keeps a free one', async () => {
  ours('stop', 'pihole', '--force');
  const server = createServer().listen(8081, '127.0.0.1');
  await once(server, 'listening');
  const apply = (set: string, listens: Record<string, string>): CommandResult => {
    const documents = Object.entries(listens).map(([name, listen]) => ({
      ...{ kind: 'instance', name, image: 'test:box' },
      devices: { port: { type: 'proxy', listen, connect: 'tcp:127.0.0.1:80' } },
    }));
    return attempt(['apply', '-f', '-', '--stack', set], documents.map((one) => JSON.stringify(one)).join('\n---\n'));
  };
  const refused = apply('bad', { a: 'tcp:0.0.0.0:8081', b: 'tcp:0.0.0.0:53', c: 'tcp:0.0.0.0:8080', d: 'tcp:127.0.0.1:8080' });
  server.close();
  expect(refused.stderr).toMatch(/8081\/tcp .* a program of the host.*53\/tcp .* DNS server.*8080\/tcp .* instance "c"/s);
  expect(apply('free', { free: 'tcp:0.0.0.0:0' })).toMatchObject({ status: 0 });
  const listen = ours('config', 'device', 'get', 'free', 'port', 'listen');
  expect(Number(listen.split(':')[2])).toBeGreaterThanOrEqual(32_768);
  expect(apply('free', { free: 'tcp:0.0.0.0:0' })).toMatchObject({ status: 0 });
  expect(ours('config', 'device', 'get', 'free', 'port', 'listen')).toBe(listen);
  expect(apply('late', { late: listen }).stderr).toContain('is published by instance "free"');
});

test('a container shares the network of a different one, which can restart', async () => {
  ours('storage', 'volume', 'create', 'default', 'side');
  const data = { type: 'disk', pool: 'default', source: 'side', path: '/data' };
  launched('side', { 'oci.network': 'instance:shop-web', 'environment.PORT': '81' }, { data });
  expect(inside('side', 'touch /new /data/new; stat -c %u:%g /bin /new /data/new')).toBe('0:0\n0:0\n0:0');
  expect(statSync(join(daemon.dir, 'storage-pools/default/containers/side/rootfs/new')).uid).toBe(0);
  expect(readFileSync('/proc/self/mounts', 'utf8')).not.toContain('/devices/side/rootfs');
  await serves('shop-web', 'http://127.0.0.1:81/cgi-bin/peer');
  expect(inside('side', 'hostname; ls /sys/class/net')).toBe('www.example\neth0\neth1\nlo');
  expect(lookup('side', 'db')).toEqual([DB]);
  ours('restart', 'side', '--force');
  expect(lookup('shop-web', 'db')).toEqual([DB]);
  ours('restart', 'shop-web', '--force');
  await serves('client', 'http://web:81/cgi-bin/peer');
  ours('pause', 'side');
  ours('restart', 'shop-web', '--force');
  ours('resume', 'side');
  await serves('client', 'http://web:81/cgi-bin/peer');
  expect(launch('lonely', { 'oci.network': 'instance:pihole' }).stderr).toContain('it is not a running container on this server');
});

test("a container shares the host's network, except in a restricted project", async () => {
  launched('onhost', {
    'oci.network': 'host',
    'environment.PORT': '8082',
    'oci.hosts': 'me=host-gateway',
    'oci.dns.nameservers': WEB_FRONT,
  });
  await serves('onhost', 'http://me:8082/cgi-bin/peer');
  expect(onLan('busybox', 'wget', '-qO-', `http://${HOST}:8082/cgi-bin/peer`)).toBe(CLIENT);
  expect(inside('onhost', 'grep nameserver /etc/resolv.conf')).toBe(`nameserver ${WEB_FRONT}`);
  expect(attempt(['config', 'device', 'add', 'onhost', 'eth0', 'nic', 'network=front']).stderr).toContain('cannot have NIC "eth0"');
  expect(launch('second', { 'oci.network': 'instance:onhost' }).stderr).toContain('without oci.network');
  ours('config', 'unset', 'onhost', 'oci.network');
  expect(attempt(['config', 'device', 'add', 'onhost', 'eth0', 'nic', 'network=front']).stderr).toContain('was started with oci.network');
  ours('project', 'create', 'tenant', '-c', 'restricted=true', '-c', 'features.images=false');
  expect(launch('denied', { 'oci.network': 'host' }, {}, '--project=tenant', '--storage=default').stderr).toContain(
    'restricted.containers.lowlevel',
  );
});

test('a launch says that no DHCP server has answered, unless the NIC needs none', () => {
  ours('network', 'create', 'silent', 'ipv4.address=10.141.99.1/24', 'ipv4.dhcp=false', 'ipv6.address=none', 'raw.dnsmasq=no-resolv');
  const stderr = expect.stringContaining('Instance "unanswered" gets no IPv4 address by DHCP. No DHCP server has answered');
  expect(launch('unanswered', {}, { eth0: nic('silent') })).toMatchObject({ status: 0, stderr });
  launched('preset', {}, { eth0: nic('silent', { 'ipv4.address': '10.141.99.5/24' }) });
});
