import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { type InstanceEgress, refusedService } from '@incus/api/instances/egress.js';
import { HaproxyProcess } from '@incus/drivers/haproxy/haproxy.process.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { INTERNET_ADDRESS, MockInternet } from '../fixtures/mock-internet.js';
import { until } from '../fixtures/until.js';

/** `egress.allow` on a bridge. The guest `box` has a list, and `free` has none. Each test builds on those before it. */

jest.setTimeout(180_000);
const PATIENCE_MS = 4_000;
const BRIDGE = '10.119.0.1';
const FREE = '10.119.0.200';
const LIST = 'good.test,good.test:22,*.wild.test,office.test,carrier.test,link.test,host1.test:8080';
let daemon: TestDaemon;
let internet: MockInternet;
const clients: ChildProcess[] = [];

const ok = (line: string): string => daemon.ok(line.split(' '), { client: 'ours' }).trim();
const onHost = (script: string): string => execFileSync('sh', ['-ec', script], { encoding: 'utf8' }).trim();
const pidOf = (name: string): string => readFileSync(join(daemon.dir, 'run', name, 'init'), 'utf8').split(' ')[0] ?? '';
const sh = (name: string, script: string): string =>
  spawnSync('env', internet.asClient(pidOf(name), script), { encoding: 'utf8' }).stdout.trim();
const get = (name: string, words: string): string => sh(name, `curl -qfs -m 3 ${words}`);
const addressOf = (name: string): string => /inet ([\d.]+)/.exec(sh(name, 'ip -4 address show dev eth0'))?.[1] ?? '';
const goodAddress = (): string => sh('box', 'getent ahostsv4 good.test').split(' ')[0] ?? '';
const stateOf = (name: string): InstanceEgress => JSON.parse(ok(`egress ${name} --format json`)) as InstanceEgress;
const refusalsOf = (name: string): string[] =>
  stateOf(name).refused.map((one) => `${one.destination} ${refusedService(one)} ${one.reason}`);
const unexpectedDatagrams = (snmp: string): number => Number(/^Udp: \d+ (\d+)/m.exec(snmp)?.[1]);
const gatewayPath = (name = ''): string => join(daemon.dir, 'run/egress.member', name);
const untilAllowed = (name: string): Promise<void> => until(() => get(name, 'good.test') === 'good.test', PATIENCE_MS, 'an allowed name');
const untilEnded = (client: ChildProcess): Promise<void> => until(() => client.exitCode !== null, PATIENCE_MS, 'a connection to end');
const untilRouted = (name: string): Promise<void> => until(() => sh(name, 'ip route').includes('default'), PATIENCE_MS, 'a lease');

async function launch(name: string, options: string): Promise<void> {
  ok(`launch busybox ${name} ${options}`);
  await untilRouted(name);
}

/** Waits for its first output. It ends with the test. */
async function background(pid: string | number, command: string): Promise<ChildProcess> {
  const client = spawn('env', internet.asClient(pid, `exec ${command}`));
  clients.push(client);
  await Promise.race([once(client.stdout, 'data'), once(client, 'exit')]);
  expect(client.exitCode).toBeNull();
  return client;
}

const listen = (pid: string | number): Promise<ChildProcess> =>
  background(pid, `node -e 'http.createServer((_, reply) => reply.end("inside")).listen(8080, () => console.log("ready"))'`);

beforeAll(async () => {
  internet = await MockInternet.start(['good.test', 'other.test', 'a.b.wild.test']);
  await internet.serveDefaults();
  internet.sh('ip route add 10.119.0.0/24 via 203.0.113.1');
  daemon = await TestDaemon.start({ name: 'egress' });
  ok(`image import ${(await networkedBusyboxImage(join(internet.directory, 'image'))).metadataPath} --alias busybox`);
  ok(`config set egress.nameservers=${INTERNET_ADDRESS}`);
  ok('storage create default dir');
  ok(`network create egr0 ipv4.address=${BRIDGE}/24 ipv4.nat=true ipv6.address=fd42:119::1/64 raw.dnsmasq=no-resolv`);
  ok('profile device add default root disk path=/ pool=default');
  ok('profile device add default eth0 nic network=egr0');
  await launch('free', `-d eth0,ipv4.address=${FREE}`);
  await launch('box', `-c egress.allow=${LIST}`);
});
afterEach(() => {
  for (const client of clients.splice(0)) client.kill('SIGKILL');
});
afterAll(async () => {
  internet.dispose();
  await daemon.dispose();
});

test('allowed names work by HTTP, HTTPS and on a port where the server speaks first', () => {
  expect(stateOf('box')).toMatchObject({ limited: true, error: '' });
  expect(ok('exec box -- wget -qO- http://good.test')).toBe('good.test');
  expect(get('box', 'https://good.test')).toBe('good.test');
  expect(get('box', 'https://a.b.wild.test')).toBe('a.b.wild.test');
  expect(sh('box', 'echo hello | socat -t 3 - TCP4:good.test:22')).toBe('greeting\nhello');
  expect(refusalsOf('box')).toEqual([]);
});

test('other names and ports are refused and listed, and their lookups stay on the host', () => {
  const attempts = ['sub.good.test', 'wild.test', 'notwild.test', 'good.test:81', `-H 'Host: other.test' good.test`];
  for (const words of [...attempts, `--resolve other.test:443:${goodAddress()} https://other.test`, `-k https://${goodAddress()}`])
    expect(get('box', words)).toBe('');
  expect(get('box', `good.test --next -fs -H 'Host: second.test' good.test`)).toBe('good.test');
  expect(get('box', `-H 'Host: <b>x.wild.test' good.test`)).toBe('');
  expect(internet.lookups).not.toMatch(/sub\.good|notwild|other|second|x\.wild/);
  expect(refusalsOf('box').sort()).toEqual([
    '?b?x.wild.test 80/tcp no-name',
    'good.test 443/tcp no-name',
    'good.test 81/tcp not-allowed',
    'notwild.test dns not-allowed',
    'other.test 443/tcp not-allowed',
    'other.test 80/tcp not-allowed',
    'second.test 80/tcp not-allowed',
    'sub.good.test dns not-allowed',
    'wild.test dns not-allowed',
  ]);
  expect(ok('egress box')).toMatch(/Allowed: good.test:80, [^]*sub.good.test +\| dns +\| Not on the list/);
});

test('a request cannot upgrade to HTTP/2, in which it could name any host', () => {
  const offered = (name: string, protocols: string): string =>
    get(name, `-H 'Sec-WebSocket-Key: ${btoa('k'.repeat(16))}' -H 'Connection: upgrade' -H 'Upgrade: ${protocols}' good.test/upgrade`);
  expect(offered('free', 'h2c')).toBe('h2c');
  const arrived = ['h2c', 'H2C', 'h2c-14', 'websocket, h2c', 'websocket'].map((protocols) => offered('box', protocols));
  expect(arrived).toEqual(['none', 'none', 'none', 'none', 'websocket']);
});

test('direct addresses, the host, neighbours and IPv6 are refused', async () => {
  await Promise.all([listen(process.pid), listen(pidOf('free'))]);
  sh('box', 'ip address add fd42:119::5/64 dev eth0 nodad');
  sh('free', 'ip address add fd42:119::6/64 dev eth0 nodad');
  for (const target of [INTERNET_ADDRESS, `${BRIDGE}:8080`, `${FREE}:8080`, '[fd42:119::1]:8080', 'host1.test:8080']) {
    expect(get('free', `-g ${target}`)).not.toBe('');
    expect(get('box', `-g -m 1 ${target}`)).toBe('');
  }
  const direct = [`${INTERNET_ADDRESS} 80/tcp address`, `${BRIDGE} 8080/tcp address`];
  expect(refusalsOf('box')).toEqual(expect.arrayContaining([...direct, 'host1.test 8080/tcp private']));
});

test('a name with a private address needs the administrator, and a link-local one never works', async () => {
  const reached = (guest: string): string[] => ['office.test', 'carrier.test', 'link.test'].filter((name) => get(guest, name) === name);
  expect(reached('free')).toHaveLength(3);
  expect(reached('box')).toEqual([]);
  ok('config set egress.internal_names=office.test,link.test');
  await until(() => reached('box').length > 0, PATIENCE_MS, 'the internal name');
  expect(reached('box')).toEqual(['office.test']);
});

test('a new address of the host or of a network counts as private within seconds', async () => {
  const isPrivate = (subnet: string): boolean => readFileSync(gatewayPath('resolver/state.json'), 'utf8').includes(`"${subnet}"`);
  const changes = [
    ['192.0.2.7/32', () => onHost('ip address add 192.0.2.7/32 dev lo'), () => onHost('ip address del 192.0.2.7/32 dev lo')],
    ['192.0.2.8/32', () => ok('network forward create egr0 192.0.2.8'), () => ok('network forward delete egr0 192.0.2.8')],
  ] as const;
  for (const [subnet, add, remove] of changes) {
    add();
    await until(() => isPrivate(subnet), PATIENCE_MS, `the entry for ${subnet}`);
    remove();
    await until(() => !isPrivate(subnet), PATIENCE_MS, `the removal of ${subnet}`);
  }
});

test.each([0, 1])('the guest answers the host, neighbours and forwards, with bridge netfilter %d', async (isFiltered) => {
  onHost(`echo ${isFiltered} > /proc/sys/net/bridge/bridge-nf-call-iptables`);
  await listen(pidOf('box'));
  const address = addressOf('box');
  ok(`network forward create egr0 198.51.100.7 target_address=${address}`);
  internet.sh('ip route replace 198.51.100.7 via 203.0.113.1');
  expect(internet.sh(`curl -qfs -m 3 --noproxy '*' 198.51.100.7:8080`)).toBe('inside');
  expect(onHost(`curl -qfs -m 3 --noproxy '*' ${address}:8080`)).toBe('inside');
  expect(get('free', `${address}:8080`)).toBe('inside');
  ok('network forward delete egr0 198.51.100.7');
  await listen(pidOf('free'));
  expect(get('box', `-m 1 ${FREE}:8080`)).toBe('');
  expect(get('box', INTERNET_ADDRESS)).toBe('');
  expect(get('box', 'good.test')).toBe('good.test');
});

test('a route serves the guest', async () => {
  await listen(pidOf('box'));
  ok('config set ingress.address=127.0.0.1');
  ok('route add box box.localhost:8080');
  const page = (): string => onHost(`curl -qsk -m 3 --noproxy '*' --connect-to ::127.0.0.1: https://box.localhost || true`);
  await until(() => page() === 'inside', PATIENCE_MS, 'the page');
  ok('route remove box box.localhost');
  ok('config unset ingress.address');
});

test('the DHCP server answers the guest, and carries no data to a neighbour', () => {
  const received = (): number => unexpectedDatagrams(sh('free', 'cat /proc/net/snmp'));
  const octets = (address: string): number[] => address.split('.').map(Number);
  // DHCPDISCOVER from a relay agent.
  const request = Buffer.alloc(300);
  request.set([1, 1, 6]);
  request.set([...octets(FREE), 2, 0, 0, 0, 0, 1], 24);
  request.set([99, 130, 83, 99, 53, 1, 1, 255], 236);
  const send = (name: string): string => sh(name, `echo ${request.toString('base64')} | base64 -d | socat -t 1 - UDP4:${BRIDGE}:67`);
  const isRelayed = (name: string): boolean => {
    const before = received();
    send(name);
    return received() !== before;
  };
  expect(['free', 'box'].map(isRelayed)).toEqual([true, false]);
  // DHCPINFORM has the client's address, as a renewal does.
  request.fill(0, 24, 28).set(octets(addressOf('box')), 12);
  request.set([53, 1, 8], 240);
  expect(send('box')).not.toBe('');
});

test('the list follows the port and not the source address', () => {
  const address = addressOf('box');
  // A private name gets a stand-in address, at which only the gateway answers.
  const [gateway] = sh('box', 'getent ahostsv4 carrier.test').split(' ');
  const from = (name: string, source: string, words: string): string =>
    sh(name, `ip address add ${source}/32 dev eth0; curl -qfs -m 1 --interface ${source} ${words}; ip address del ${source}/32 dev eth0`);
  onHost('ip neighbour flush dev egr0');
  expect(from('free', address, `--resolve good.test:80:${gateway} good.test`)).toBe('');
  expect(from('box', '10.119.0.201', INTERNET_ADDRESS)).toBe('');
  expect(from('free', '10.119.0.201', INTERNET_ADDRESS)).toBe(INTERNET_ADDRESS);
  onHost('ip neighbour flush dev egr0');
});

test('removing a name ends its connections and no others', async () => {
  const open = (url: string): Promise<ChildProcess> => background(pidOf('box'), `curl -qfsN ${url}/endless`);
  const kept = await Promise.all(['http://good.test', 'https://a.b.wild.test'].map(open));
  const removed = await Promise.all(['https://good.test', 'http://c.wild.test'].map(open));
  removed.push(await background(pidOf('box'), 'socat - TCP4:good.test:22'));
  ok('config set box egress.allow=good.test:80,a.b.wild.test');
  for (const client of removed) await untilEnded(client);
  expect(sh('box', 'ss -Htn state established').split('\n')).toHaveLength(kept.length);
  ok(`config set box egress.allow=${LIST}`);
});

test("a project's list ends the connections of running instances, and narrows their own lists", async () => {
  const client = await background(pidOf('free'), 'socat - TCP4:other.test:22');
  ok('project set default egress.allow=good.test,other.test');
  client.stdin?.write('more\n');
  await untilEnded(client);
  expect(get('free', 'other.test')).toBe('other.test');
  for (const name of ['other.test', 'c.wild.test']) expect(get('box', name)).toBe('');
  expect(stateOf('box')).toMatchObject({ allowed: ['good.test:80', 'good.test:443'] });
});

test('a guest at its limits takes nothing from the others', async () => {
  const hold = `let left = 300; for (let n = 0; n < 300; n++) net.connect(80, "${goodAddress()}", () => --left || console.log("open"))`;
  await background(pidOf('box'), `node -e '${hold}.on("error", Boolean)'`);
  expect(get('box', 'https://good.test')).toBe('');
  expect(refusalsOf('box')).toContain('good.test 443/tcp limit');
  sh('box', 'getent ahostsv4 $(seq -f n%g.test 300)');
  expect(stateOf('box').refused.filter(({ protocol }) => protocol === 'dns')).toHaveLength(200);
  expect(get('free', 'https://good.test')).toBe('good.test');
  expect(refusalsOf('free')).toEqual(['good.test 22/tcp not-allowed']);
});

test('two guests with lists cannot call each other at once', () => {
  onHost('echo 0 > /proc/sys/net/bridge/bridge-nf-call-iptables');
  const calls = [
    ['box', FREE],
    ['free', addressOf('box')],
  ] as const;
  const received = (): number[] => calls.map(([name]) => unexpectedDatagrams(sh(name, 'cat /proc/net/snmp')));
  const before = received();
  for (const [name, peer] of [...calls, ...calls]) sh(name, `echo hello | socat -t 0.1 - UDP4:${peer}:5000,sourceport=5000`);
  expect(received()).toEqual(before);
  expect(refusalsOf('box')).toContain(`${FREE} 5000/udp address`);
  onHost('echo 1 > /proc/sys/net/bridge/bridge-nf-call-iptables');
});

test('a lower ceiling binds a guest whose NIC cannot be updated', async () => {
  const client = await background(pidOf('box'), 'curl -qfsN good.test/endless');
  ok('config device unset free eth0 ipv4.address');
  ok('network set egr0 ipv4.dhcp=false');
  daemon.incus(['project', 'set', 'default', 'egress.allow=good.test:443']);
  expect(stateOf('box').error).toContain('gets no IPv4 address');
  expect([get('box', 'http://good.test'), get('box', 'https://good.test')]).toEqual(['', 'good.test']);
  await untilEnded(client);
  ok('network unset egr0 ipv4.dhcp');
  ok(`config device set free eth0 ipv4.address=${FREE}`);
  ok('exec free -- /etc/rc');
  await untilRouted('free');
});

test('without the list an instance has its whole network again', () => {
  ok('project unset default egress.allow');
  expect(get('free', INTERNET_ADDRESS)).toBe(INTERNET_ADDRESS);
});

test("a project's first list blocks a busy instance until it can be applied", async () => {
  // The shutdown holds the instance's lock, because its init does not react.
  process.kill(Number(pidOf('free')), 'SIGSTOP');
  const { id } = JSON.parse(ok('query -X PUT /1.0/instances/free/state -d {"action":"stop","timeout":120}')) as { id: string };
  daemon.incus(['project', 'set', 'default', 'egress.allow=good.test']);
  expect(stateOf('free').error).toMatch(/All traffic is blocked.*busy/);
  expect(get('free', `-m 1 ${INTERNET_ADDRESS}`)).toBe('');
  ok(`operation delete ${id}`);
  await untilAllowed('free');
  expect(get('free', INTERNET_ADDRESS)).toBe('');
  ok('project unset default egress.allow');
  ok('restart --force free');
  await untilRouted('free');
});

test("the gateway obeys the network's ACLs", async () => {
  ok('network acl create web');
  ok('network acl rule add web egress action=allow protocol=tcp destination=203.0.113.0/24 destination_port=80');
  ok('network set egr0 security.acls=web');
  await until(() => get('box', 'https://good.test') === '', PATIENCE_MS, 'the ACL');
  const client = await background(pidOf('box'), 'curl -qfsN good.test/endless');
  ok(`network acl rule add web egress action=drop destination=${INTERNET_ADDRESS}`);
  expect(get('box', 'good.test')).toBe('');
  await untilEnded(client);
  expect(refusalsOf('box')).toContain('good.test 80/tcp acl');
  ok('network unset egr0 security.acls');
  await untilAllowed('box');
});

test('the list holds after a reboot from inside and on a hot-plugged NIC, and refusals are not inherited', async () => {
  const init = (): number => (JSON.parse(ok('query /1.0/instances/box/state')) as { pid: number }).pid;
  const before = init();
  daemon.incus(['exec', 'box', '--', 'reboot', '-f']);
  await until(() => init() !== before && init() > 0, PATIENCE_MS, 'the reboot');
  await untilAllowed('box');
  expect(refusalsOf('box')).toEqual([]);
  ok('config device add box eth0 none');
  ok('config device remove box eth0');
  ok('exec box -- /etc/rc');
  await untilAllowed('box');
  expect(get('box', INTERNET_ADDRESS)).toBe('');
});

test('without the daemon the list works, and a dead gateway or an emptied firewall opens nothing', async () => {
  await Promise.all([listen(process.pid), listen(pidOf('free'))]);
  await daemon.crash();
  expect(get('box', 'https://good.test')).toBe('good.test');
  expect(get('box', 'unseen.test')).toBe('');
  await new HaproxyProcess(gatewayPath('proxy')).stop();
  expect(get('box', 'good.test')).toBe('');
  onHost('nft delete table inet incus; nft delete table bridge incus');
  for (const target of [INTERNET_ADDRESS, `${BRIDGE}:8080`, `${FREE}:8080`]) {
    expect(get('free', target)).not.toBe('');
    expect(get('box', `-m 1 ${target}`)).toBe('');
  }
  await daemon.launch();
  await untilAllowed('box');
  expect(refusalsOf('box')).toContain('unseen.test dns not-allowed');
});

test('a stopped instance keeps its refusals, also under a new name', () => {
  get('box', INTERNET_ADDRESS);
  ok('stop --force box');
  ok('rename box failed');
  expect(refusalsOf('failed')).toEqual(expect.arrayContaining(['unseen.test dns not-allowed', `${INTERNET_ADDRESS} 80/tcp address`]));
  ok('rename failed box');
});

test('a failed run names what was refused', () => {
  const { status, stderr } = daemon.incus('run busybox -n -c egress.allow=none -- wget -qO- http://other.test'.split(' '), {
    client: 'ours',
  });
  expect(status).toBe(1);
  expect(stderr).toContain('The egress list refused other.test (dns)');
  expect(readdirSync(join(daemon.dir, 'logs')).join()).not.toContain('run-');
});

test('a failed run does not blame its list for a name without an address', () => {
  const words = 'run busybox -n -c egress.allow=absent.example -- wget -qO- http://absent.example'.split(' ');
  const { stderr } = daemon.incus(words, { client: 'ours' });
  expect(stderr).toContain('The egress list allows absent.example (dns), but it failed');
  expect(stderr).not.toContain('refused absent.example');
});

test('the refusals of a run outlast its deadline', () => {
  const words = 'run busybox -n --name late --lifetime 10s -c egress.allow=none -- sh -c'.split(' ');
  const { stderr } = daemon.incus([...words, 'wget -qO- http://other.test; sleep 100'], { client: 'ours' });
  expect(stderr).toContain('expired during the run');
  expect(stderr).toContain('The egress list refused other.test (dns)');
  expect(ok('egress late')).toMatch(/was deleted at [^]*other.test +\| dns/);
  expect(daemon.incus(['egress', 'unknown'], { client: 'ours' }).stderr).toContain('not found');
});

test('a gateway that cannot start is reported, and started when it can', async () => {
  const rival = await background(process.pid, `node -e 'net.createServer().listen(61081, "127.0.0.1", () => console.log("ready"))'`);
  ok('start box');
  await untilRouted('box');
  expect(stateOf('box').error).toMatch(/gateway is down.*61081/);
  expect(get('box', INTERNET_ADDRESS)).toBe('');
  await until(() => ok('warning list').includes('egress gateway'), PATIENCE_MS, 'the warning');
  rival.kill();
  await untilAllowed('box');
});

test('the last guest leaves no process, rule or file', () => {
  ok('stop --force box');
  expect(refusalsOf('box')).not.toContain('unseen.test dns not-allowed');
  ok('delete box');
  expect(onHost('nft list ruleset; tc filter show dev egr0 ingress; ss -Hltun')).not.toMatch(/egress\.|bpf|:610[58]/);
  expect(existsSync(gatewayPath())).toBe(false);
});
