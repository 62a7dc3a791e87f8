import { once } from 'node:events';
import { WebSocket } from 'ws';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { Certificate } from '@incus/api/access/certificate.js';
import type { HealthReport } from '@incus/api/cluster/health.js';
import type { Server } from '@incus/api/server/server.js';
import { listRetiredCertificates } from '@incus/db/repositories/access/certificates.repository.js';
import { DaemonSlice, type TlsClient } from '../../../../../test/fixtures/daemon-slice.js';
import { signedBy } from '../../../../../test/fixtures/key-token.js';
import { type Issued, newKeys, SERVER_USAGE, TestAuthority } from '../../../../../test/fixtures/test-authority.js';

let slice: DaemonSlice;
let authority: TestAuthority;
let revoked: Issued;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  authority = await TestAuthority.make();
  revoked = await authority.issue('revoked');
  await slice.stop();
  writeFileSync(join(slice.dir, 'server.ca'), authority.certificate.toString('pem'));
  writeFileSync(join(slice.dir, 'ca.crl'), await authority.revoke([revoked.serialNumber]));
  slice = await DaemonSlice.start(slice.dir);
  await slice.listen();
});
afterAll(() => slice.dispose());

const auth = async (client: TlsClient): Promise<string> => ((await slice.askTls(client, 'GET', '/1.0')).metadata as Server).auth;
const trust = (on: boolean) => slice.ok('PATCH', '/1.0', { config: { 'core.trust_ca_certificates': String(on) } });
const token = async (): Promise<string> => {
  const issued = await slice.ask('POST', '/1.0/certificates', { name: 'foo', type: 'client', token: true });
  const { metadata } = issued.metadata as { metadata: Record<string, unknown> };
  const { secret, fingerprint, addresses } = metadata;
  return Buffer.from(JSON.stringify({ client_name: 'foo', fingerprint, addresses, secret, expires_at: '0001-01-01T00:00:00Z' })).toString(
    'base64',
  );
};
const redeem = async (client: TlsClient): Promise<number> =>
  (await slice.askTls(client, 'POST', '/1.0/certificates', { type: 'client', trust_token: await token() })).status;

test('who is not of the authority does not get in, known or not', async () => {
  const own = await slice.client('own');
  const { certificate } = own.certificate;
  await slice.ok('POST', '/1.0/certificates', { type: 'client', certificate: certificate.replace(/-----[A-Z ]+-----|\s/g, '') });
  expect(await auth(own)).toBe('untrusted');
  expect((await slice.askTls(own, 'GET', '/1.0/instances')).status).toBe(403);
  expect(await redeem(await slice.client('other'))).toBe(403);
});

test('who is of the authority still needs to be trusted', async () => {
  const { client } = await authority.issue('somebody');
  expect(await auth(client)).toBe('untrusted');
  expect(await redeem(client)).toBe(201);
  expect(await auth(client)).toBe('trusted');
  const all: Certificate[] = await slice.ok('GET', '/1.0/certificates?recursion=1');
  expect(all.map(({ fingerprint }) => fingerprint)).toContain(client.certificate.fingerprint);
});

test('unless the authority itself is trusted, as long as it is', async () => {
  const { client } = await authority.issue('anybody');
  await trust(true);
  expect([await auth(client), await auth(revoked.client)]).toEqual(['trusted', 'untrusted']);
  await trust(false);
  expect(await auth(client)).toBe('untrusted');
});

const add = (client: TlsClient, rights: object): Promise<never> => {
  const certificate = client.certificate.certificate.replace(/-----[A-Z ]+-----|\s/g, '');
  return slice.ok('POST', '/1.0/certificates', { type: 'client', certificate, ...rights });
};
const entryOf = ({ certificate }: TlsClient): string => `/1.0/certificates/${certificate.fingerprint}`;

test('a restricted certificate that is renewed, replaced or removed gets no access from the trusted CA', async () => {
  await trust(true);
  const issued = async (): Promise<TlsClient> => (await authority.issue('team')).client;
  const [first, second, third] = [await issued(), await issued(), await issued()];
  await add(first, { restricted: true });
  expect(
    (await slice.askTls(second, 'PATCH', entryOf(first), { certificate: second.certificate.certificate }, await signedBy(first))).status,
  ).toBe(200);
  await slice.ok('PATCH', entryOf(second), { certificate: third.certificate.certificate });
  expect((await slice.askTls(third, 'GET', '/1.0/x-auth/groups')).error).toBe('Certificate is restricted');
  await slice.ok('DELETE', entryOf(third));
  expect([await auth(first), await auth(second), await auth(third)]).toEqual(['untrusted', 'untrusted', 'untrusted']);
  expect(await slice.ok('GET', '/1.0/certificates')).not.toContain(entryOf(first));
  await add(first, {});
  expect((await slice.askTls(first, 'GET', '/1.0/x-auth/groups')).status).toBe(200);
  await trust(false);
});

test('group memberships pass to a renewed certificate, and never stay with a retired one', async () => {
  await trust(true);
  const [first, second] = [(await authority.issue('team')).client, (await authority.issue('team')).client];
  await add(first, { restricted: true });
  const roles = [{ role: 'viewer', type: 'project', name: 'default' }];
  await slice.ok('POST', '/1.0/x-auth/groups', { name: 'team', members: [`tls/${first.certificate.fingerprint}`], roles });
  // The rows themselves: older members read a retired certificate as a client, and would give it the roles of its groups.
  const members = (): unknown[] =>
    slice.store.readNow((view) =>
      view.all('SELECT c.fingerprint FROM auth_groups_members m LEFT JOIN certificates c ON c.id = m.certificate_id'),
    );
  await slice.ok('PATCH', entryOf(first), { certificate: second.certificate.certificate });
  expect(members()).toEqual([{ fingerprint: second.certificate.fingerprint }]);
  expect((await slice.askTls(second, 'GET', '/1.0/profiles/default')).status).toBe(200);
  await slice.ok('DELETE', entryOf(second));
  expect(members()).toEqual([]);
  const retired = slice.store.readNow(listRetiredCertificates).map(({ fingerprint }) => fingerprint);
  for (const { certificate } of [first, second]) {
    expect(retired).toContain(certificate.fingerprint);
    expect((await slice.ask('PATCH', '/1.0/x-auth/groups/team', { members: [`tls/${certificate.fingerprint}`] })).status).toBe(404);
  }
  await trust(false);
});

test('the trusted CA gives no access to a metrics certificate, nor to a second certificate of a restricted key', async () => {
  await trust(true);
  const { client: metrics } = await authority.issue('prometheus');
  await add(metrics, { type: 'metrics' });
  expect(await auth(metrics)).toBe('untrusted');
  expect((await slice.askTls(metrics, 'GET', '/1.0/metrics/targets')).status).toBe(200);
  const keys = await newKeys();
  await add((await authority.issue('team', { keys })).client, { restricted: true });
  expect(await auth((await authority.issue('team', { keys })).client)).toBe('untrusted');
  await trust(false);
});

test('revoked, expired and other purposes do not get in, trusted or not', async () => {
  const server = await authority.issue('server', { usage: SERVER_USAGE });
  const late = await authority.issue('late', { endsMs: Date.now() - 1000 });
  await trust(true);
  for (const { client } of [revoked, server, late]) {
    expect(await auth(client)).toBe('untrusted');
    // One that has expired is no certificate to begin with.
    expect(await redeem(client)).toBe(client === late.client ? 400 : 403);
  }
  await trust(false);
});

test('a restricted client cannot renew its entry to the certificate of an administrator, but to one of its own key', async () => {
  await trust(true);
  const keys = await newKeys();
  const { client: admin } = await authority.issue('admin');
  const { client: guest } = await authority.issue('guest', { keys });
  const { client: renewed } = await authority.issue('guest', { keys });
  await add(guest, { restricted: true });
  const renew = async ({ certificate }: TlsClient): Promise<number> =>
    (await slice.askTls(guest, 'PATCH', entryOf(guest), { certificate: certificate.certificate })).status;
  expect(await renew(admin)).toBe(403);
  expect((await slice.askTls(admin, 'GET', '/1.0/x-auth/groups')).status).toBe(200);
  expect(await renew(renewed)).toBe(200);
  await trust(false);
});

test('a new revocation list takes effect without a restart, and an expired one lets no certificate in', async () => {
  const { client, serialNumber } = await authority.issue('listed');
  await add(client, {});
  const errorWith = async (list: string): Promise<string> => {
    writeFileSync(join(slice.dir, 'ca.crl'), list);
    await slice.trust.reviews.now();
    return (await slice.askTls(client, 'GET', '/1.0/projects')).error;
  };
  expect(await errorWith(await authority.revoke([], Date.now() - 1000))).toContain('the revocation list has expired on');
  const { findings } = await slice.ok<HealthReport>('GET', '/1.0/x-health');
  expect(findings).toContainEqual(expect.objectContaining({ severity: 'critical', message: expect.stringContaining('revocation list') }));
  expect(await errorWith(await authority.revoke([]))).toBe('');
  expect(await errorWith(await authority.revoke([serialNumber]))).toBe('not authorized: the certificate has been revoked');
  expect(await errorWith('damaged')).toBe('not authorized: the certificate has been revoked');
});

test('the connections of a refused certificate end while the revocation list cannot be read', async () => {
  const list = join(slice.dir, 'ca.crl');
  writeFileSync(list, await authority.revoke([]));
  await slice.trust.reviews.now();
  const { client } = await authority.issue('connected');
  await add(client, {});
  const events = new WebSocket(`${slice.websocketUrl}/1.0/events?type=lifecycle`, { agent: client.agent });
  await once(events, 'open');
  rmSync(list);
  mkdirSync(list);
  const problem = jest.spyOn(slice.trust, 'problemOf').mockReturnValue('certificate has expired');
  await Promise.all([once(events, 'close'), slice.trust.reviews.now()]).finally(() => problem.mockRestore());
  rmSync(list, { recursive: true });
});
