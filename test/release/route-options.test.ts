/** The options, the status and the log of routes on two servers, as their users meet them. Each test builds on those before it. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { HealthReport } from '@incus/api/cluster/health.js';
import type { Route, RouteLogEntry } from '@incus/api/ingress/route.js';
import { USERS } from '@incus/drivers/host/programs/confinement.js';
import { RoutedPair } from '../fixtures/routed-pair.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(400_000);

/** This process, on the LAN. */
const CLIENT = '10.0.0.200';
let site: RoutedPair;
let nasStatus = 200;
const nas = createServer((_, response) => response.writeHead(nasStatus).end('{"name":"nas"}'));

const json = async <T>(line: string): Promise<T> => JSON.parse(await site.incus(line)) as T;
const routeOf = async (name: string): Promise<Route | undefined> => (await json<Route[]>(`query /1.0/x-routes?route=${name}`))[0];
const statuses = async (url: string, auth?: string): Promise<number[]> =>
  (await Promise.all(site.clients.map((client) => client.fetch(url, { auth })))).map(({ status }) => status);

async function findings(): Promise<string[]> {
  const report = await json<HealthReport>('query /1.0/x-health');
  return report.findings.flatMap(({ x_code, message }) => (x_code === 'route-request' ? message : []));
}

beforeAll(async () => {
  site = await RoutedPair.start();
  await once(nas.listen(5000, CLIENT), 'listening');
  await site.incus('launch app web --target m1 -c ingress.routes=web.lan');
  await site.untilAnswers('web.lan', 'web');
});
afterAll(() => site.mesh.dispose().finally(() => nas.close()));

test('a password holds on both servers once the command has ended, is stored as a hash, and outlasts other changes', async () => {
  await site.incus('route add web web.lan --password ann:hunter2-and-more');
  expect([await statuses('web.lan'), await statuses('web.lan', 'ann:hunter2-and-more')]).toEqual([
    [401, 401],
    [200, 200],
  ]);
  await site.incus(`route add web web.lan --allow ${CLIENT} --headers X-Test:1`);
  await site.incus('move web --target m2 --stateless');
  await until(async () => String(await statuses('web.lan', 'ann:hunter2-and-more')) === '200,200', 20_000, 'the moved instance');
  expect(await statuses('web.lan')).toEqual([401, 401]);
  expect(await site.incus('config show web')).not.toContain('hunter2');
  expect(await site.incus('route list -f csv -c no')).toBe(`web.lan,"allow=${CLIENT}\npassword=ann\nheaders"\n`);
});

test('an instance that joins the route has its lock, and so has a path below it', async () => {
  await site.incus('init app next');
  await site.incus('route add next web.lan --no-wait');
  expect((await routeOf('web.lan'))?.options?.password).toBe('ann');
  await site.incus('delete next');
  const { stderr } = site.mesh.pair.member('m1').incus(['route', 'add', 'web', 'web.lan/below'], { client: 'ours' });
  expect(stderr).toContain('It has the lock of web.lan');
  expect(await statuses('web.lan/below')).toEqual([401, 401]);
  await site.incus('route remove web web.lan/below');
});

test('the check sends a request through each server, past the locks', async () => {
  await until(async () => (await routeOf('web.lan'))?.checks.backend.status === 'ok', 10_000, 'the report of the backend');
  expect((await routeOf('web.lan'))?.checks.request).toEqual({
    status: 'ok',
    message: 'A request through members "m1", "m2" got status 200',
  });
});

test('the log has the requests of both servers, and no trials', async () => {
  await statuses('web.lan/marked?secret');
  const entries = await json<RouteLogEntry[]>('route logs https://web.lan --format json');
  const marked = entries.filter(({ path }) => path === '/marked');
  expect(marked.map(({ location, client, status }) => `${location} ${client} ${status}`).sort()).toEqual([
    `m1 ${CLIENT} 401`,
    `m2 ${CLIENT} 401`,
  ]);
  expect(new Set(entries.map(({ client }) => client))).toEqual(new Set([CLIENT]));
  expect(await site.incus('route logs web.lan --tail 1')).toMatch(/GET +\| \/marked +\| 401/);
});

test('a blocked relay is in the status and in health', async () => {
  await site.incus('route add web web.lan --password= --allow=');
  const rule =
    'add table inet cloud; add chain inet cloud out { type filter hook output priority 0; }; add rule inet cloud out ip daddr 10.0.0.2 tcp dport 443 drop';
  site.mesh.onHost('m1', `nft '${rule}'`);
  try {
    const route = await routeOf('web.lan');
    expect(route?.checks.request).toMatchObject({
      status: 'warning',
      message: expect.stringMatching(/member "m1" .* not relayed to member "m2"/),
    });
    await until(async () => (await findings()).length > 0, 20_000, 'the finding');
  } finally {
    site.mesh.onHost('m1', 'nft delete table inet cloud');
  }
  await until(async () => (await routeOf('web.lan'))?.checks.request?.status === 'ok', 20_000, 'the relay to work again');
  expect(await findings()).toEqual([]);
});

test('a route whose instance is stopped is a finding of health', async () => {
  const ofBackends = async (): Promise<string> =>
    (await json<HealthReport>('query /1.0/x-health')).findings
      .flatMap(({ x_code, message }) => (x_code === 'route-backend' ? message : []))
      .join();
  await site.incus('stop --force web');
  await until(async () => (await ofBackends()) === 'Route "web.lan": Instance "web" is stopped', 20_000, 'the finding');
  await site.incus('start web');
  await site.untilAnswers('web.lan', 'web');
  await until(async () => (await ofBackends()) === '', 20_000, 'the end of the finding');
});

test('the server has routes to a device, to its console and to a different host, and a device that fails is no longer OK', async () => {
  expect(await site.incus(`route add nas.lan:5000 --to ${CLIENT}`)).toBe(`https://nas.lan -> ${CLIENT}:5000\n`);
  await site.incus('route add console.lan --to console');
  await site.incus('route add www.nas.lan --redirect nas.lan');
  await site.untilAnswers('nas.lan', 'nas');
  for (const client of site.clients) expect(await client.fetch('console.lan/1.0')).toMatchObject({ metadata: { auth: 'untrusted' } });
  expect(await statuses('www.nas.lan')).toEqual([308, 308]);
  nasStatus = 502;
  await until(async () => (await routeOf('nas.lan'))?.status === 'failed', 10_000, 'the route to fail');
  await site.incus('route remove www.nas.lan');
  expect(await site.incus('config get ingress.routes')).toBe('nas.lan:5000,console.lan\n');
});

test("the proxy's user reaches only those ports of its host that an administrator has named", async () => {
  const connects = (address: string): boolean =>
    site.mesh
      .onHost('m1', `setpriv --reuid ${USERS.ingress} bash -c 'exec 3<>/dev/tcp/${address}/9100' 2>&1 && echo open; true`)
      .stdout.includes('open');
  await site.incus('config set core.metrics_address=0.0.0.0:9100');
  expect(['127.0.0.1', '10.0.0.1', '10.77.0.1'].map(connects)).toEqual([false, false, false]);
  await site.incus('route add metrics.lan:9100 --to 127.0.0.1 --backend https --no-wait');
  await until(() => connects('127.0.0.1'), 10_000, 'the named port');
  expect(connects('10.0.0.1')).toBe(false);
});

test('TLS is passed through to a device, and other routes serve on meanwhile', async () => {
  const { failures } = await site.underLoad('web.lan', () => site.incus('route add api.lan:8443 --to 10.0.0.2 --passthrough'));
  expect(failures).toEqual([]);
  for (const client of site.clients) expect(await client.fetch('api.lan/1.0')).toMatchObject({ metadata: { auth: 'untrusted' } });
  expect((await routeOf('api.lan'))?.checks).toMatchObject({ certificate: { status: 'ok' }, request: { status: 'ok' } });
  expect(await site.incus('route certificate list -f csv')).not.toContain('api.lan');
});
