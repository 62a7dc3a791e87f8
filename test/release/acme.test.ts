/** Certificates from Debian's pebble, by Debian's lego, for daemons on fake drivers. Every daemon has a local CA set before its domain. */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { get } from 'node:https';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { Warning } from '@incus/api/server/warning.js';
import { isGoodFor } from '../../apps/incusd/src/cluster/acme/acme-settings.js';
import { AcmeCa, EAB } from '../fixtures/acme-ca.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { freePort } from '../fixtures/free-port.js';
import { until } from '../fixtures/until.js';
import { Api } from '../harness/daemons/api-call.js';

jest.setTimeout(180_000);

const ca = new AcmeCa();
let httpPort: number;
let usual: Record<string, string>;

beforeAll(async () => {
  await ca.start();
  httpPort = await freePort();
  usual = {
    ...{ 'acme.ca_url': await ca.add(httpPort), 'acme.http.port': `127.0.0.1:${httpPort}`, 'acme.provider.environment': ca.environment },
    ...{ 'acme.email': 'ops@incus.test', 'acme.agree_tos': 'true' },
  };
});
afterAll(() => ca.stop());

const apiOf = (daemon: TestDaemon): Api => new Api(join(daemon.dir, 'unix.socket'));
const set = async (daemon: TestDaemon, config: object): Promise<void> =>
  expect((await apiOf(daemon).call('PATCH', '/1.0', { body: { config } })).error).toBe('');
const portOf = async (daemon: TestDaemon): Promise<number> => {
  const { config } = await apiOf(daemon).get<{ config: Record<string, string> }>('/1.0');
  return Number((config['cluster.https_address'] ?? config['core.https_address'])?.split(':')[1]);
};
const failures = async (daemon: TestDaemon): Promise<string> =>
  (await apiOf(daemon).get<Warning[]>('/1.0/warnings?recursion=1'))
    .filter(({ type, status }) => type.includes('ACME') && status === 'new')
    .map(({ last_message }) => last_message)
    .join();

async function shownBy(daemon: TestDaemon): Promise<X509Certificate> {
  const socket = connect({ host: '127.0.0.1', port: await portOf(daemon), rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  const { raw } = socket.getPeerCertificate();
  socket.destroy();
  return new X509Certificate(raw);
}

/** Changes keys, and waits for a different certificate. */
async function renewed(daemon: TestDaemon, config: object): Promise<X509Certificate> {
  const before = await shownBy(daemon);
  await set(daemon, config);
  await until(async () => (await shownBy(daemon)).fingerprint !== before.fingerprint, 8_000, 'a certificate', 100).catch(async () => {
    throw new Error(`no certificate: ${await failures(daemon)}\n${daemon.log.slice(-2000)}`);
  });
  return shownBy(daemon);
}

describe('a single server', () => {
  let daemon: TestDaemon;
  beforeAll(async () => {
    daemon = await TestDaemon.start({ flags: ['--fake'], name: 'acme', within: ca.within });
    await set(daemon, { ...usual, 'core.https_address': `127.0.0.1:${await freePort()}` });
  });
  afterAll(async () => {
    await daemon.crash();
    rmSync(daemon.dir, { recursive: true });
  });

  test('gets a certificate by HTTP-01, shows it after a restart, and its own again without a domain', async () => {
    const own = new X509Certificate(readFileSync(join(daemon.dir, 'server.crt')));
    const issued = await renewed(daemon, { 'acme.domain': 'one.test,two.test' });
    expect([issued.issuer, issued.subjectAltName]).toEqual([expect.stringContaining('Pebble'), 'DNS:one.test, DNS:two.test']);
    const [fromMs, untilMs] = [Date.parse(issued.validFrom), Date.parse(issued.validTo)];
    const isGoodAfter = (share: number): boolean => isGoodFor(issued.toString(), ['two.test'], fromMs + share * (untilMs - fromMs));
    expect([0.66, 0.67].map(isGoodAfter)).toEqual([true, false]);
    await daemon.crash();
    await daemon.launch();
    expect((await shownBy(daemon)).fingerprint).toBe(issued.fingerprint);
    expect((await renewed(daemon, { 'acme.domain': '' })).fingerprint).toBe(own.fingerprint);
    expect((await renewed(daemon, { 'acme.domain': 'one.test' })).fingerprint).toBe(issued.fingerprint);
  });

  test('gets a wildcard certificate by DNS-01', async () => {
    const dns = { 'acme.challenge': 'DNS-01', 'acme.provider': 'exec', 'acme.provider.resolvers': '127.0.0.1:53' };
    expect((await renewed(daemon, { ...dns, 'acme.domain': '*.wild.test' })).subjectAltName).toBe('DNS:*.wild.test');
  });

  test('warns of a wrong binding and keeps its certificate, then gets one of the new CA', async () => {
    const [before, wrong] = [await shownBy(daemon), Buffer.from('not the binding key of this account').toString('base64url')];
    const caUrl = await ca.add(httpPort, { externalAccountBindingRequired: true });
    await set(daemon, { 'acme.ca_url': caUrl, 'acme.eab.kid': EAB.kid, 'acme.eab.hmac': wrong });
    await until(async () => (await failures(daemon)) !== '', 8_000, 'the warning', 100);
    expect(await failures(daemon)).toMatch(/^lego failed .*external account binding/i);
    expect((await shownBy(daemon)).fingerprint).toBe(before.fingerprint);
    expect((await renewed(daemon, { 'acme.eab.hmac': EAB.hmac })).issuer).not.toBe(before.issuer);
    await until(async () => (await failures(daemon)) === '', 2_000, 'the warning to be resolved');
    for (const secret of [wrong, EAB.hmac]) expect(daemon.log).not.toContain(secret);
  });

  test('renews a certificate by itself before it expires', async () => {
    const first = await renewed(daemon, { 'acme.ca_url': await ca.add(httpPort, { certificateValidityPeriod: 18 }) });
    expect((await renewed(daemon, {})).issuer).toBe(first.issuer);
  });
});

describe('a cluster', () => {
  let cluster: FakeCluster;
  const allShow = (issued: X509Certificate, members: readonly number[]): Promise<void> =>
    until(
      async () => (await Promise.all(members.map((index) => shownBy(cluster.member(index))))).every(({ raw }) => raw.equals(issued.raw)),
      5_000,
      'all members to show it',
    );

  beforeAll(async () => {
    cluster = await FakeCluster.start('acme', 3);
    cluster.ok(1, 'storage', 'create', 'local', 'dir');
    cluster.ok(1, 'init', '--empty', 'c1', '--storage', 'local', '--target', 'm1');
    await set(cluster.member(1), usual);
  });
  afterAll(() => cluster.dispose());

  // The members share one address, and the leader opens the port last: so a different member has it.
  test('orders once, answers the challenge on a different member, and keeps working with the new certificate', async () => {
    await allShow(await renewed(cluster.member(2), { 'acme.domain': 'cluster.test' }), [1, 2, 3]);
    expect([1, 2, 3].flatMap((index) => cluster.member(index).log.match(/ordering a certificate/g) ?? [])).toHaveLength(1);
    cluster.ok(3, 'copy', 'c1', 'c2', '--target', 'm2');
    cluster.ok(2, 'move', 'c1', '--target', 'm3');
    expect(cluster.table(1, 'nL')).toEqual(['c1,m3', 'c2,m2']);
  });

  test('answers through a reverse proxy to the API, and a member that was offline gets the certificate', async () => {
    await cluster.member(3).stop();
    const ports = [await portOf(cluster.member(1)), await portOf(cluster.member(2))];
    let asked = 0;
    const proxy = createServer(({ url }, response) =>
      get({ host: '127.0.0.1', port: ports[asked++ % 2], path: url, rejectUnauthorized: false }, (answer) =>
        answer.pipe(response.writeHead(answer.statusCode ?? 502)),
      ),
    );
    await once(proxy.listen(httpPort, '127.0.0.1'), 'listening');
    const issued = await renewed(cluster.member(1), { 'acme.domain': 'proxied.test' }).finally(() => proxy.close());
    expect(asked).toBeGreaterThan(1);
    await cluster.member(3).launch();
    await allShow(issued, [1, 2, 3]);
    cluster.ok(3, 'move', 'c2', '--target', 'm3');
  });
});
