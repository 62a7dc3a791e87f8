/** The proxy of routes on a single server, with a bridge and a mesh network. Each test builds on those before it. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { statSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { signalProcess } from '@incus/drivers/host/kernel/detached.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { prepareApp, RouteClient } from '../fixtures/routed-app.js';
import { until } from '../fixtures/until.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(90_000);

const ADDRESS = '127.0.73.1';
const client = new RouteClient(ADDRESS);
let daemon: TestDaemon;

const incus = (line: string): string => daemon.ok(line.split(' '), { client: 'ours' });
const inBackground = async (line: string): Promise<void> => expect(await daemon.incusInBackground(line.split(' '))).toBe(0);
const curl = (url: string, format: string): string | undefined =>
  execFileSync('curl', ['-ks', '--noproxy', '*', '--connect-to', `::${ADDRESS}:`, '-w', `\n${format}`, url], { encoding: 'utf8' })
    .split('\n')
    .at(-1);
const untilAnswers = (url: string, name: string): Promise<void> =>
  until(async () => (await client.fetch(url)).name === name, 4_000, `${name} to answer ${url}`).catch(async (error: unknown) => {
    throw new Error(`${String(error)}: ${JSON.stringify(await client.fetch(url))}\n${daemon.log.slice(-2000)}`);
  });

async function answerers(url: string): Promise<string> {
  const answers = await Promise.all(Array.from({ length: 24 }, () => client.fetch(url)));
  return [...new Set(answers.map(({ name, status }) => name ?? String(status)))].sort().join();
}

beforeAll(async () => {
  daemon = await TestDaemon.start({ name: 'routes' });
  const image = execFileSync(process.execPath, [join(ROOT, 'tools/busybox-image.mjs'), join(daemon.dir, 'box')], { encoding: 'utf8' });
  incus(`image import ${image.trim()} --alias box`);
  incus('storage create default dir');
  incus('profile device add default root disk path=/ pool=default');
  incus('network create routes0 ipv4.address=10.173.0.1/24 ipv6.address=none raw.dnsmasq=no-resolv');
  incus('network create routes1 --type=mesh ipv4.address=10.173.1.1/24 ipv6.address=none raw.dnsmasq=no-resolv');
  prepareApp(daemon, 'box');
  incus('launch app one -n routes0 -c ingress.routes=shop.lan,both.lan,*.wild.lan -c ingress.routes.shop.lan.allow=any');
  incus('launch app two -n routes1 -c ingress.routes=shop.lan/api,both.lan,exact.wild.lan -c ingress.routes.exact.wild.lan.allow=any');
  incus('init app idle -n routes0 -c ingress.routes=idle.lan');
});
afterAll(() => daemon.dispose());

test('an address that the server does not have gives a warning, and fails the routes', () => {
  const problem = 'No server has the address 192.0.2.73';
  expect(daemon.incus(['config', 'set', 'ingress.address=192.0.2.73'], { client: 'ours' }).stderr).toContain(problem);
  expect(incus('route list one -f csv')).toContain(`FAILED,"${problem}`);
  incus('config unset ingress.address');
});

test('a taken port refuses the key, and with a free one the routes answer', async () => {
  const rival = createServer().listen(443, ADDRESS);
  await once(rival, 'listening');
  const { stderr } = daemon.incus(['config', 'set', `ingress.address=${ADDRESS}`]);
  await once(rival.close(), 'close');
  expect(stderr).toContain('cannot listen on port 443');
  incus(`config set ingress.address=${ADDRESS}`);
  await untilAnswers('shop.lan', 'one');
  await untilAnswers('shop.lan/api', 'two');
  expect(statSync(daemon.proxy.directory).mode & 0o077).toBe(0);
});

test.each([
  ['shop.lan/api/x?y', { name: 'two', url: '/api/x?y' }],
  ['shop.lan/apis', { name: 'one' }],
  ['SHOP.lan', { name: 'one' }],
  ['any.wild.lan', { name: 'one' }],
  ['exact.wild.lan', { name: 'two' }],
  ['shop.lan/api/../admin', { status: 400 }],
  ['shop.lan/api/%2E.%2fadmin', { status: 400 }],
  ['shop.lan/.well-known/acme-challenge/token', { name: 'one' }],
  ['unknown.lan', { status: 0 }],
  ['_relay', { status: 0 }],
])('%s gives %j', async (url, expected) => {
  expect(await client.fetch(url)).toMatchObject(expected);
});

test('HTTP is redirected, HTTP/2 is offered, and a connection serves only its own host', async () => {
  expect(curl('http://shop.lan/a?b', '%{http_code} %{redirect_url}')).toBe('308 https://shop.lan/a?b');
  expect(curl('https://shop.lan', '%{http_code} %{http_version}')).toBe('200 2');
  expect(await client.fetch('shop.lan', { servername: 'both.lan' })).toMatchObject({ status: 421 });
});

test.each(['shop.lan', 'exact.wild.lan'])("%s gets the client's address and none of its forwarding headers", async (host) => {
  const forged = ['Forwarded', 'X-Forwarded-For', 'X_Forwarded_For', 'X-Forwarded-Prefix', 'X_Real-IP', 'True-Client-IP'];
  const { headers } = await client.fetch(host, {
    localAddress: '127.0.0.9',
    headers: Object.fromEntries(forged.map((name) => [name, 'forged'])),
  });
  expect(headers).toMatchObject({ 'x-forwarded-for': '127.0.0.9', 'x-forwarded-proto': 'https', host });
  expect(JSON.stringify(headers)).not.toContain('forged');
});

test('a request without an answer is not sent again, and a large upload arrives whole', async () => {
  expect(await client.fetch('shop.lan/drop', { method: 'POST' })).toMatchObject({ status: 502 });
  expect(await client.fetch('shop.lan', { method: 'POST' }, Buffer.alloc(20e6))).toMatchObject({ bytes: 20e6, drops: 1 });
});

test('a stopped instance gives 503 at once, which the metrics count', async () => {
  expect(await client.fetch('idle.lan', { signal: AbortSignal.timeout(5_000) })).toMatchObject({ status: 503 });
  const metrics = incus('query /1.0/metrics');
  expect(metrics).toContain('incus_route_requests_total{project="default",route="idle.lan"} 1\n');
  expect(metrics).toContain('incus_route_responses_total{project="default",route="idle.lan"} 0\n');
  expect(metrics).toContain('incus_route_responses_total{project="default",route="exact.wild.lan"} 2\n');
  expect(metrics).toContain('incus_route_requests_total{project="default",route="exact.wild.lan"} 2\n');
});

test('only healthy instances get the requests of a shared route', async () => {
  expect(await answerers('both.lan')).toBe('one,two');
  incus('config set two healthcheck.command=false healthcheck.interval=1s healthcheck.retries=1');
  await until(async () => (await answerers('both.lan')) === 'one', 5_000, 'the unhealthy instance to be left out');
  incus('config unset two healthcheck.command');
  await untilAnswers('both.lan', 'two');
});

test("a neighbour that has an instance's address gets none of its requests", async () => {
  incus('start idle');
  await untilAnswers('idle.lan', 'idle');
  const [address = ''] = /10\.173\.0\.\d+/.exec(incus('list one -c4 -fcsv')) ?? [];
  const entry = [address, 'dev', 'routes0', 'lladdr', incus('config get idle volatile.eth0.hwaddr').trim()];
  incus(`exec idle -- ip addr add ${address}/32 dev eth0`);
  execFileSync('ip', ['neigh', 'replace', ...entry]);
  const { name } = await client.fetch('shop.lan', { signal: AbortSignal.timeout(500) });
  incus('stop idle --force');
  execFileSync('ip', ['neigh', 'del', ...entry]);
  expect(name).toBeUndefined();
  await untilAnswers('shop.lan', 'one');
});

test('a NIC that is replaced by one with only IPv6 serves', async () => {
  incus('network create routes6 ipv4.address=none ipv6.address=fd73::1/64 raw.dnsmasq=no-resolv');
  incus('start idle');
  incus('config device set idle eth0 network=routes6');
  incus('exec idle -- ip link set eth0 up');
  await untilAnswers('idle.lan', 'idle');
  incus('stop idle --force');
});

test('open requests end before a stop, and new ones wait for the start at a different address', async () => {
  const { failures } = await client.underLoad('shop.lan/slow', async () => {
    await inBackground('stop one');
    await inBackground('config device set one eth0 ipv4.address=10.173.0.7');
    await inBackground('start one');
  });
  expect(failures).toEqual([]);
});

test('new routes, a reload and a crash of the daemon fail no request and keep websockets', async () => {
  const isAlive = await client.websocket('shop.lan');
  const { failures } = await client.underLoad('shop.lan', async () => {
    await inBackground(`config set ingress.address=${ADDRESS},127.0.73.2`);
    await daemon.crash();
    await untilAnswers('shop.lan/api', 'two');
    await daemon.launch();
    await inBackground('config set two ingress.routes=new.lan');
    await untilAnswers('new.lan', 'two');
    await untilAnswers('shop.lan/api', 'one');
  });
  expect((await daemon.proxy.api.workers()).reloads).toBe(1);
  expect({ failures, isAlive: await isAlive() }).toEqual({ failures: [], isAlive: true });
  expect(daemon.log).not.toMatch(/could not apply the proxy.*/);
});

test('a closed port names the command that changes it', () => {
  expect(daemon.incus(['route', 'add', 'two', 'port.lan:81'], { client: 'ours' }).stderr).toContain('incus route add two port.lan:PORT');
});

test('a killed proxy is started again, and it ends when the key is unset', async () => {
  const killed = (await daemon.proxy.find())!;
  signalProcess(killed, 'SIGKILL');
  await until(async () => ((await daemon.proxy.find()) ?? killed).pid !== killed.pid, 4_000, 'a new proxy');
  await untilAnswers('new.lan', 'two');
  incus('config unset ingress.address');
  expect((await client.fetch('new.lan')).error).toContain('ECONNREFUSED');
  expect(execFileSync('nft', ['list', 'ruleset', 'bridge'], { encoding: 'utf8' })).not.toContain('10.173.0.7 . 80');
});
