import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { ConfirmedMs } from '@incus/base/clock.js';
import type { RouteCa, RouteCertificate } from '@incus/api/ingress/route-certificate.js';
import type { RouteCheck } from '@incus/api/ingress/route.js';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { beginOrder, listOrders } from '@incus/db/repositories/ingress/acme-orders.repository.js';
import { listRouteCertificates, readCertificatePem } from '@incus/db/repositories/ingress/route-certificates.repository.js';
import { readServerContent } from '@incus/db/transfer/member-content.js';
import type { KeyPair, Order } from '@incus/drivers/acme/lego.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { SharedAccount } from '../../cluster/acme/shared-account.js';
import { renewalMs } from '../../cluster/acme/acme-settings.js';
import { RouteIndex } from '../core/route-index.js';
import { certificateChecks } from './certificate-checks.js';
import { type Choice, presentChoice, type RoutedHost, routedHosts } from './certificate-choice.js';
import { factsOf } from './certificate-facts.js';
import { readCertificateFiles } from './certificate-files.js';
import { sweepOf } from './certificate-sweep.js';
import { clusterCa, isCurrentLeaf, signerOf } from './cluster-ca.js';
import { planOrders } from './order-plan.js';
import { servingChoice } from './served-certificates.js';

const PATH = '/1.0/x-route-certificates';
const DAY_MS = 24 * 3600_000;
const { PATH: programs } = process.env;
const orders: Order[] = [];
let slice: DaemonSlice;

const pairFor = (...dnsNames: string[]): KeyPair =>
  selfSignedCertificate({ commonName: 'own', usage: 'server', dnsNames, curve: 'prime256v1' });
const route = (project: string, routes: string): Promise<void> =>
  slice.ok('PATCH', `/1.0/instances/web?project=${project}`, { config: { 'ingress.routes': routes } });
const hostsAt = (choice: Choice): Promise<RoutedHost[]> => slice.get(RouteIndex).use((rows) => routedHosts(rows, rows.hosts(), choice));
const choiceAt = (nowMs = Date.now()): Choice => slice.store.readNow((view) => presentChoice(view, nowMs));
const sourceOf = async (host: string, nowMs = Date.now()): Promise<string | undefined> =>
  (await hostsAt(choiceAt(nowMs))).find((one) => one.host === host)?.served?.source;
const served = (host: string, source: string): Promise<void> =>
  until(async () => (await sourceOf(host)) === source, 1_000, `${source} for ${host}`);
const checkOf = (host: string, nowMs = Date.now()): Promise<RouteCheck> =>
  slice.get(RouteIndex).use((rows) => slice.store.readNow((view) => certificateChecks(view, rows, [host], nowMs)(host)));
const ordersOf = (host: string): Order[] => orders.filter(({ domains }) => domains.includes(host));
const list = (project: string): Promise<RouteCertificate[]> => slice.ok('GET', `${PATH}?recursion=1&project=${project}`);

beforeAll(async () => {
  slice = await DaemonSlice.start();
  // It is only looked for: the mock below takes the orders.
  writeFileSync(join(slice.dir, 'lego'), '', { mode: 0o755 });
  process.env['PATH'] = `${slice.dir}:${programs}`;
  jest.spyOn(slice.get(SharedAccount), 'order').mockImplementation(async (order, signal) => {
    orders.push(order);
    if (order.domains[0]?.startsWith('slow')) await new Promise((_, reject) => signal.addEventListener('abort', reject));
    if (order.domains[0]?.startsWith('bad')) throw new Error('no access to the zone secret.test');
    return pairFor(...order.domains);
  });
  await slice.addPool();
  await slice.ok('PATCH', '/1.0', {
    config: { 'ingress.address': '127.0.0.1', 'ingress.http_port': '18080', 'ingress.https_port': '18443' },
  });
  await slice.ok('POST', '/1.0/projects', { name: 'tenant', config: { restricted: 'true', 'restricted.ingress.domains': 'tenant.test' } });
  const web = { name: 'web', source: { type: 'none' }, devices: { root: { type: 'disk', path: '/', pool: 'pool' } } };
  for (const project of ['default', 'tenant'])
    expect(await slice.outcome(await slice.ask('POST', `/1.0/instances?project=${project}`, web))).toBe('');
});
afterAll(async () => {
  process.env['PATH'] = programs;
  await slice.dispose();
});

test("every host gets a certificate of the cluster's CA that passes strict verification, if it is in the CA's domains", async () => {
  const long = `${'a'.repeat(63)}.lan`;
  await route('default', `shop.test,wiki,${long}`);
  await served(long, 'cluster');
  const ca = join(slice.dir, 'routes.crt');
  const saveCa = async (): Promise<void> => writeFileSync(ca, (await slice.ok<RouteCa>('GET', '/1.0/x-route-ca')).certificate);
  await saveCa();
  const verify = ['verify', '-x509_strict', '-purpose', 'sslserver', '-auth_level', '2', '-CAfile', ca, '-verify_hostname'];
  const all = (await hostsAt(choiceAt())).map(({ host, served: one }) => ({
    hosts: [host],
    pem: slice.store.readNow((view) => readCertificatePem(view, one!.id)),
  }));
  const refused = (): string[] =>
    all.flatMap(({ pem, hosts }) => (spawnSync('openssl', [...verify, ...hosts], { input: pem }).status === 0 ? [] : hosts));
  expect(refused()).toEqual(['wiki']);
  await slice.ok('PATCH', '/1.0', { config: { 'ingress.private_domains': 'wiki' } });
  await saveCa();
  expect(refused()).toEqual([]);
  await slice.ok('PATCH', '/1.0', { config: { 'ingress.private_domains': '' } });
  const read = await Promise.all(all.map(({ pem }) => readCertificateFiles({ certificate: pem }, Date.now())));
  const facts = read.map(({ certificate }) => factsOf(certificate));
  expect(slice.store.readNow(listRouteCertificates)).toMatchObject(facts);
  expect(await Promise.all(['shop.test', 'wiki', long].map(async (host) => (await checkOf(host)).status))).toEqual(['warning', 'ok', 'ok']);
});

test('an upload serves only the hosts of its project, and its key is never shown', async () => {
  await route('tenant', 'www.tenant.test');
  await served('www.tenant.test', 'cluster');
  const added = await slice.ok<RouteCertificate>('POST', `${PATH}?project=tenant`, pairFor('*.tenant.test', 'shop.test'));
  expect([added.used_by, await sourceOf('shop.test')]).toEqual([['www.tenant.test'], 'cluster']);
  expect(await list('tenant')).toEqual([added]);
  expect(JSON.stringify([added, slice.events])).not.toContain('PRIVATE');
  expect((await checkOf('www.tenant.test', Date.parse(added.expires_at) - DAY_MS)).message).toContain('Nothing renews it');
  const joining = slice.store.readNow((view) => readServerContent(view, 1)).own.filter(({ table }) => table === 'route_certificates');
  expect(joining.map(({ columns }) => columns['fingerprint'])).toEqual([added.fingerprint]);
  expect((await slice.ask('DELETE', `${PATH}/${added.fingerprint}`)).status).toBe(404);
  await slice.ok('DELETE', `${PATH}/${added.fingerprint.slice(0, 12)}?project=tenant`);
  expect(await sourceOf('www.tenant.test')).toBe('cluster');
});

test('uploads are bounded, follow the rename of their project, and end with it', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'old' });
  for (let count = 0; count < 100; count++) await slice.ok('POST', `${PATH}?project=old`, pairFor('old.test'));
  expect((await slice.ask('POST', `${PATH}?project=old`, pairFor('old.test'))).error).toContain('at most 100');
  await slice.outcome(await slice.ask('POST', '/1.0/projects/old', { name: 'new' }));
  expect(await list('new')).toHaveLength(100);
  await slice.ok('DELETE', '/1.0/projects/new');
  await slice.ok('POST', '/1.0/projects', { name: 'new' });
  expect(await list('new')).toEqual([]);
});

test('a wildcard is ordered for its hosts too, a private name never, and slow orders of a tenant hold up nobody', async () => {
  await route('tenant', 'bad.tenant.test');
  await route('default', 'wiki');
  const account = { 'acme.ca_url': 'https://127.0.0.1:1/dir', 'acme.email': 'a@b.test', 'acme.agree_tos': 'true' };
  await slice.ok('PATCH', '/1.0', { config: { ...account, 'acme.challenge': 'DNS-01', 'acme.provider': 'exec' } });
  await until(async () => (await checkOf('bad.tenant.test')).message.includes('failed'), 1_000, 'the failure');
  await route('tenant', ['bad', 'slow1', 'slow2', 'slow3', 'slow4'].map((name) => `${name}.tenant.test`).join());
  await route('default', 'wiki,www.shop.test,*.shop.test');
  await served('www.shop.test', 'acme');
  expect(['wiki', 'www.shop.test', '*.shop.test', 'slow3.tenant.test'].map((host) => ordersOf(host).length)).toEqual([0, 0, 1, 0]);
});

test('the hosts of a wildcard outwait its failed renewal for half of the remaining time', async () => {
  const wildcard = slice.store.readNow(listRouteCertificates).find(({ source }) => source === 'acme')!;
  await slice.store.transaction(async (tx) => {
    const last = listOrders(tx, wildcard.caUrl).find(({ host }) => host === '*.shop.test')!;
    beginOrder(tx, { ...last, failures: 2 }, last);
  });
  const planAt = async (nowMs: number) => {
    const hosts = await hostsAt(choiceAt(nowMs));
    return slice.store.readNow((view) => planOrders(view, hosts, nowMs)).get('www.shop.test');
  };
  const plans = await Promise.all([renewalMs(wildcard), wildcard.expiresMs - 1].map(planAt));
  expect(plans).toMatchObject([{ host: '*.shop.test' }, { host: 'www.shop.test' }]);
});

test("a member's wrong clock does not change what it serves", async () => {
  const servedAt = async (days: number) =>
    (await hostsAt(servingChoice(choiceAt().caUrl, Date.now() + days * DAY_MS))).map((one) => [one.host, one.served?.id]);
  const sql = "UPDATE route_certificates SET starts_ms = ?, expires_ms = ? WHERE source = 'acme'";
  await slice.store.transaction(async (tx) => tx.run(sql, Date.now(), Date.now() + 90 * DAY_MS));
  for (const days of [-0.5, 100]) expect(await servedAt(days)).toEqual(await servedAt(0));
});

test('a leaf that is signed during a jump of the time is valid at both ends, and is replaced afterwards', async () => {
  const jump = { earliestMs: Date.now(), latestMs: Date.now() + 5_000 * DAY_MS };
  const leaf = factsOf(signerOf(await clusterCa(slice.store))('wiki', jump).certificate);
  expect([jump, { ...jump, latestMs: jump.earliestMs }].map((present) => isCurrentLeaf(leaf, present))).toEqual([true, false]);
});

test("a tenant's order follows no CNAME, and its status hides the operator's errors", async () => {
  expect(['bad.tenant.test', '*.shop.test'].map((host) => ordersOf(host)[0]?.environment)).toEqual([
    { LEGO_DISABLE_CNAME_SUPPORT: 'true' },
    {},
  ]);
  expect(await checkOf('bad.tenant.test')).toMatchObject({ status: 'warning', message: expect.not.stringContaining('secret') });
});

test("a tenant gets no route for the API's name", async () => {
  await slice.ok('PATCH', '/1.0', { config: { 'acme.domain': 'bad-api.tenant.test' } });
  for (const host of ['bad-api.tenant.test', '*.tenant.test']) await expect(route('tenant', host)).rejects.toThrow('API');
  await slice.ok('PATCH', '/1.0', { config: { 'acme.domain': '' } });
});

test('certificate and back-off outlast a route, and a retry stops at the limit', async () => {
  const failed = (count: number): Promise<void> =>
    until(
      async () => ordersOf('bad.test').length === count && (await checkOf('bad.test')).message.includes('starts at'),
      1_000,
      `failure ${count}`,
    );
  await route('default', 'bad.test');
  await failed(1);
  await route('default', '');
  await route('default', 'bad.test,*.shop.test,last.test');
  await served('last.test', 'acme');
  expect([ordersOf('bad.test').length, ordersOf('*.shop.test').length]).toEqual([1, 1]);
  const retry = (): Promise<RouteCheck> => slice.ok('POST', '/1.0/x-route-orders', { host: 'bad.test' });
  for (const count of [2, 3, 4, 5]) await retry().then(() => failed(count));
  expect((await retry()).message).toContain('5 failures in an hour');
  expect((await slice.ask('POST', '/1.0/x-route-orders?project=tenant', { host: 'bad.test' })).error).toContain('no route');
});

test('a certificate without a route is deleted after 30 days', async () => {
  const stored = () => slice.store.readNow(listRouteCertificates).filter(({ names }) => names.includes('last.test'));
  await route('default', '');
  await until(() => stored().every(({ unusedSinceMs }) => unusedSinceMs !== null), 1_000, 'the mark');
  for (const [days, left] of [
    [29, 2],
    [31, 0],
  ] as const) {
    const writes = sweepOf(stored(), () => false, { confirmedMs: (Date.now() + days * DAY_MS) as ConfirmedMs, latestMs: Date.now() });
    await slice.store.transaction(async (tx) => writes.map((write) => write(tx)));
    expect(stored()).toHaveLength(left);
  }
});
