import { once } from 'node:events';
import { userInfo } from 'node:os';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { WebSocket } from 'ws';
import type { Certificate } from '@incus/api/access/certificate.js';
import type { Operation } from '@incus/api/server/operation.js';
import type { Server } from '@incus/api/server/server.js';
import { listCertificateTokens } from '@incus/db/repositories/access/certificates.repository.js';
import { DaemonSlice, type TlsClient } from '../../../../../test/fixtures/daemon-slice.js';
import { signedBy } from '../../../../../test/fixtures/key-token.js';
import { until } from '../../../../../test/fixtures/until.js';
import { CertificateTokens } from './certificate-tokens.service.js';

let slice: DaemonSlice;
let address: string;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  address = await slice.listen();
});
afterEach(async () => {
  jest.restoreAllMocks();
  for (const { id } of await tokens()) await slice.ok('DELETE', `/1.0/operations/${id}`);
  for (const url of await slice.ok<string[]>('GET', '/1.0/certificates')) await slice.ok('DELETE', url);
  for (const url of await slice.ok<string[]>('GET', '/1.0/projects'))
    if (!url.endsWith('/default')) await slice.ok('DELETE', `${url}?force=1`);
  await slice.ok('PUT', '/1.0', { config: { 'core.https_address': address } });
  slice.events.length = 0;
});
afterAll(() => slice.dispose());

const der = (pem: string): string => pem.replace(/-----[^-]+-----|\s/g, '');
const list = async (): Promise<Certificate[]> => slice.ok('GET', '/1.0/certificates?recursion=1');
const add = (client: TlsClient, more: object = {}): Promise<never> =>
  slice.ok('POST', '/1.0/certificates', { type: 'client', name: 'c', certificate: der(client.certificate.certificate), ...more });
const tokens = async (): Promise<Operation[]> => {
  const groups: { running?: Operation[] } = await slice.ok('GET', '/1.0/operations?recursion=1');
  return (groups.running ?? []).filter((operation) => operation.class === 'token');
};

async function issue(post: object = {}): Promise<{ readonly operation: Operation; readonly token: string }> {
  const answer = await slice.ask('POST', '/1.0/certificates', { type: 'client', name: 'guest', token: true, ...post });
  if (answer.status !== 202) throw new Error(answer.error);
  const operation: Operation = answer.metadata;
  const { secret, fingerprint, addresses } = operation.metadata as { secret: string; fingerprint: string; addresses: string[] };
  const token = Buffer.from(JSON.stringify({ client_name: 'guest', fingerprint, addresses, secret, expires_at: '' })).toString('base64');
  return { operation, token };
}

describe('the trust store', () => {
  test('takes a certificate, finds it by the beginning of its fingerprint, changes and removes it', async () => {
    const client = await slice.client('alice');
    const { fingerprint, certificate } = client.certificate;
    const answer = await slice.ask('POST', '/1.0/certificates', { type: 'client', certificate: der(certificate) });
    expect([answer.status, answer.headers.location]).toEqual([201, `/1.0/certificates/${fingerprint}`]);
    const stored: Certificate = await slice.ok('GET', `/1.0/certificates/${fingerprint.slice(0, 8)}`);
    expect(stored).toMatchObject({
      name: `${userInfo().username}@alice`,
      type: 'client',
      restricted: false,
      projects: [],
      description: '',
      fingerprint,
    });
    expect(der(stored.certificate)).toBe(der(certificate));
    await slice.ok('PATCH', `/1.0/certificates/${fingerprint}`, { description: 'd', restricted: true, projects: ['default'] });
    expect(await slice.ok('GET', `/1.0/certificates/${fingerprint}`)).toMatchObject({
      description: 'd',
      restricted: true,
      projects: ['default'],
    });
    await slice.ok('DELETE', `/1.0/certificates/${fingerprint}`);
    expect(await list()).toEqual([]);
    expect(slice.actions().filter((action) => action.startsWith('certificate-'))).toEqual([
      `certificate-created /1.0/certificates/${fingerprint}`,
      `certificate-updated /1.0/certificates/${fingerprint}`,
      `certificate-deleted /1.0/certificates/${fingerprint}`,
    ]);
  });

  test('takes a certificate only once and only when it is one', async () => {
    const client = await slice.client('alice');
    await add(client);
    const again = await slice.ask('POST', '/1.0/certificates', { type: 'client', certificate: der(client.certificate.certificate) });
    expect([again.status, again.error]).toEqual([409, 'Certificate already in trust store']);
    const junk = await slice.ask('POST', '/1.0/certificates', { type: 'client', certificate: 'anVuaw==' });
    expect([junk.status, junk.error]).toEqual([400, expect.stringMatching(/^Invalid certificate material/)]);
    expect((await slice.ask('POST', '/1.0/certificates', { type: 'odd', certificate: 'x' })).error).toBe('Invalid certificate type');
    expect((await slice.ask('POST', '/1.0/certificates', { type: 'client' })).error).toBe('Client is already trusted');
    const nowhere = {
      type: 'client',
      certificate: der((await slice.client('bob')).certificate.certificate),
      restricted: true,
      projects: ['nowhere'],
    };
    expect((await slice.ask('POST', '/1.0/certificates', nowhere)).status).toBe(404);
  });

  test('metrics certificates do not open the API', async () => {
    const client = await slice.client('prometheus');
    await add(client, { type: 'metrics' });
    expect((await list())[0]?.type).toBe('metrics');
    expect((await slice.askTls(client, 'GET', '/1.0/instances')).status).toBe(403);
  });
});

describe('a token', () => {
  test('lets a stranger in, once, with what the token says', async () => {
    await slice.ok('POST', '/1.0/projects', { name: 'blah' });
    const { operation, token } = await issue({ restricted: true, projects: ['blah'] });
    expect(operation).toMatchObject({
      class: 'token',
      status: 'Running',
      metadata: { addresses: [address], request: { name: 'guest', restricted: true, projects: ['blah'] } },
    });
    const stranger = await slice.client('stranger');
    expect((await slice.askTls(stranger, 'GET', '/1.0')).metadata).toMatchObject({ auth: 'untrusted' });
    expect((await slice.askTls(stranger, 'POST', '/1.0/certificates', { type: 'client', name: 'x' })).status).toBe(403);
    const greedy = { type: 'client', name: 'greedy', trust_token: token, restricted: false, projects: [] };
    expect((await slice.askTls(stranger, 'POST', '/1.0/certificates', greedy)).status).toBe(201);
    expect(await list()).toMatchObject([
      { name: 'guest', restricted: true, projects: ['blah'], fingerprint: stranger.certificate.fingerprint },
    ]);
    expect((await slice.askTls(stranger, 'GET', '/1.0')).metadata).toMatchObject({
      auth: 'trusted',
      auth_user_name: stranger.certificate.fingerprint,
    });
    expect(await tokens()).toEqual([]);
    const second = await slice.client('second');
    const used = await slice.askTls(second, 'POST', '/1.0/certificates', { type: 'client', trust_token: token });
    expect([used.status, used.error]).toEqual([403, 'No matching certificate add operation found']);
  });

  test('may be called a password, as clients written for LXD do', async () => {
    const { token } = await issue();
    const client = await slice.client('pylxd');
    expect((await slice.askTls(client, 'POST', '/1.0/certificates', { type: 'client', password: token })).status).toBe(201);
    await slice.ok('DELETE', `/1.0/certificates/${client.certificate.fingerprint}`);
  });

  test('outlives the daemon, hashed, and works afterwards', async () => {
    const { operation, token } = await issue();
    const { secret } = operation.metadata as { secret: string };
    await slice.stop();
    slice = await DaemonSlice.start(slice.dir);
    expect(slice.file('database', 'global', 'db.bin')).not.toContain(secret);
    const [listed] = await tokens();
    expect(listed).toMatchObject({ metadata: { request: { name: 'guest' } } });
    const stranger = await slice.client('stranger');
    const shown = JSON.parse(Buffer.from(token, 'base64').toString()) as object;
    const asListed = Buffer.from(JSON.stringify({ ...shown, secret: listed?.metadata?.['secret'] })).toString('base64');
    const refused = await slice.askTls(stranger, 'POST', '/1.0/certificates', { type: 'client', trust_token: asListed });
    expect([refused.status, refused.error]).toEqual([403, expect.stringContaining('has no secret')]);
    expect((await slice.askTls(stranger, 'POST', '/1.0/certificates', { type: 'client', trust_token: token })).status).toBe(201);
    expect(await tokens()).toEqual([]);
  });

  test('is worth nothing once it was revoked, after a restart too', async () => {
    const { token } = await issue();
    await slice.stop();
    slice = await DaemonSlice.start(slice.dir);
    await slice.ok('DELETE', `/1.0/operations/${(await tokens())[0]?.id ?? ''}`);
    const stranger = await slice.client('stranger');
    expect((await slice.askTls(stranger, 'POST', '/1.0/certificates', { type: 'client', trust_token: token })).status).toBe(403);
    expect(await list()).toEqual([]);
  });

  test('stays when it has the key that an expired one had before the server joined a cluster', async () => {
    const { token } = await issue();
    const expireAt = (at: string | null): Promise<void> =>
      slice.store.transaction(async (tx) => void tx.run('UPDATE certificates_tokens SET expires_at = ?', at));
    await expireAt('2020-01-01T00:00:00.000Z');
    const change = slice.store.transaction.bind(slice.store);
    jest.spyOn(slice.store, 'transaction').mockImplementationOnce(async (work) => {
      await expireAt('2100-01-01T00:00:00.000Z');
      return change(work);
    });
    await slice.get(CertificateTokens).start();
    const stranger = await slice.client('stranger');
    expect((await slice.askTls(stranger, 'POST', '/1.0/certificates', { type: 'client', trust_token: token })).status).toBe(201);
  });

  test('lasts a day by default, also if an earlier release has stored it without an end', async () => {
    const hoursLeft = (): number[] =>
      slice.store.readNow(listCertificateTokens).map(({ expiresAt = '' }) => Math.round((Date.parse(expiresAt) - Date.now()) / 3_600_000));
    await issue();
    expect(hoursLeft()).toEqual([24]);
    await slice.store.transaction(async (tx) => void tx.run('UPDATE certificates_tokens SET expires_at = NULL'));
    await slice.stop();
    slice = await DaemonSlice.start(slice.dir);
    expect(hoursLeft()).toEqual([24]);
  });

  test('expires', async () => {
    await slice.ok('PATCH', '/1.0', { config: { 'core.remote_token_expiry': '1H' } });
    const { operation, token } = await issue();
    expect(Date.parse((operation.metadata as { expiresAt: string }).expiresAt)).toBeGreaterThan(Date.now() + 3_500_000);
    await slice.store.transaction(async (tx) => void tx.run("UPDATE certificates_tokens SET expires_at = '2020-01-01T00:00:00Z'"));
    const stranger = await slice.client('stranger');
    const late = await slice.askTls(stranger, 'POST', '/1.0/certificates', { type: 'client', trust_token: token });
    expect([late.status, late.error]).toEqual([403, 'Failed during search for certificate add token operation: Token has expired']);
    expect(await list()).toEqual([]);
  });

  test('is not made where nobody could use it', async () => {
    await slice.ok('PATCH', '/1.0', { config: { 'core.https_address': '' } });
    const answer = await slice.ask('POST', '/1.0/certificates', { type: 'client', name: 'x', token: true });
    expect([answer.status, answer.error]).toEqual([400, "Can't issue token when server isn't listening on network"]);
    expect((await slice.ask('POST', '/1.0/certificates', { type: 'metrics', token: true })).error).toBe(
      'Tokens can only be issued for client certificates',
    );
  });
});

describe('a restricted client', () => {
  let client: TlsClient;
  const own = (): string => `/1.0/certificates/${client.certificate.fingerprint}`;
  beforeEach(async () => {
    await slice.ok('POST', '/1.0/projects', { name: 'blah' });
    client = await slice.client('limited');
    await add(client, { restricted: true, projects: ['blah'] });
  });

  test('sees its projects and nothing of the others', async () => {
    await issue();
    expect((await slice.askTls(client, 'GET', '/1.0/projects')).metadata).toEqual(['/1.0/projects/blah']);
    expect((await slice.askTls(client, 'GET', '/1.0/projects/default')).status).toBe(403);
    expect(((await slice.askTls(client, 'GET', '/1.0')).metadata as Server).config).toEqual({});
    expect((await slice.askTls(client, 'GET', '/1.0/operations?recursion=1')).metadata).toEqual({});
    const token = (await tokens())[0]?.id ?? '';
    expect((await slice.askTls(client, 'GET', `/1.0/operations/${token}`)).status).toBe(404);
    expect((await slice.askTls(client, 'DELETE', `/1.0/operations/${token}`)).status).toBe(404);
    const profiles = async (): Promise<unknown> => (await slice.askTls(client, 'GET', '/1.0/profiles?all-projects=true')).metadata;
    expect(await profiles()).toEqual(['/1.0/profiles/default?project=blah']);
    await slice.ok('POST', '/1.0/projects', { name: 'plain', config: { 'features.profiles': 'false' } });
    await slice.ok('PATCH', own(), { projects: ['blah', 'plain'] });
    expect(await profiles()).toEqual(['/1.0/profiles/default?project=blah', '/1.0/profiles/default']);
    expect((await slice.askTls(client, 'GET', '/1.0/profiles')).status).toBe(403);
    expect((await slice.askTls(client, 'POST', '/1.0/profiles?project=blah', { name: 'p' })).status).toBe(201);
  });

  test('renews its own certificate and nothing else', async () => {
    for (const change of [
      { restricted: false },
      { name: 'bar' },
      { projects: [] },
      { projects: ['blah', 'default'] },
      { type: 'metrics' },
      { description: 'x' },
    ]) {
      const answer = await slice.askTls(client, 'PATCH', own(), change);
      expect([change, answer.status, answer.error]).toEqual([change, 403, 'Only the certificate can be changed']);
    }
    const other = await slice.client('other');
    await add(other);
    const next = await slice.client('next');
    const foreign = await slice.askTls(client, 'PATCH', `/1.0/certificates/${other.certificate.fingerprint}`, {
      certificate: next.certificate.certificate,
    });
    expect([foreign.status, foreign.error]).toEqual([403, 'Certificate cannot be changed']);
    expect((await slice.askTls(client, 'PATCH', `/1.0/certificates/${other.certificate.fingerprint}`, { description: 'x' })).status).toBe(
      403,
    );
    const renewal = { certificate: next.certificate.certificate };
    expect((await slice.askTls(client, 'PATCH', own(), renewal)).error).toContain('A renewal must prove that you have the new key');
    expect((await slice.askTls(next, 'PATCH', own(), renewal, await signedBy(client))).status).toBe(200);
    expect((await slice.askTls(next, 'GET', '/1.0/projects')).metadata).toEqual(['/1.0/projects/blah']);
    expect((await slice.askTls(client, 'GET', '/1.0/projects')).status).toBe(403);
    expect((await slice.askTls(next, 'DELETE', `/1.0/certificates/${next.certificate.fingerprint}`)).error).toBe(
      'Certificate is restricted',
    );
  });

  test('makes nobody else trusted', async () => {
    const friend = await slice.client('friend');
    const post = { type: 'client', name: 'friend', certificate: der(friend.certificate.certificate) };
    expect((await slice.askTls(client, 'POST', '/1.0/certificates', post)).status).toBe(403);
    expect((await slice.askTls(client, 'POST', '/1.0/certificates', { type: 'client', token: true })).status).toBe(403);
  });

  test('hears of its projects only', async () => {
    const socket = listen(client, '/1.0/events?project=blah');
    const heard: string[] = [];
    socket.on('message', (data: Buffer) => heard.push((JSON.parse(data.toString()) as { project?: string }).project ?? ''));
    await once(socket, 'open');
    await issue();
    await slice.ok('POST', '/1.0/profiles', { name: 'elsewhere' });
    await slice.ok('POST', '/1.0/profiles?project=blah', { name: 'here' });
    await until(() => heard.length > 0, 5000, 'an event');
    expect(new Set(heard)).toEqual(new Set(['blah']));
    socket.terminate();
  });
});

const listen = (client: TlsClient, path: string): WebSocket =>
  new WebSocket(`${slice.websocketUrl}${path}`, {
    cert: client.certificate.certificate,
    key: client.certificate.key,
    rejectUnauthorized: false,
  });

describe('a certificate that is taken away', () => {
  test('closes open connections at once', async () => {
    const client = await slice.client('leaving');
    await add(client);
    const socket = listen(client, '/1.0/events');
    await once(socket, 'open');
    const closed = once(socket, 'close');
    await slice.ok('DELETE', `/1.0/certificates/${client.certificate.fingerprint}`);
    await closed;
    expect((await slice.askTls(client, 'GET', '/1.0/instances')).status).toBe(403);
  });

  test('by its own holder is still answered', async () => {
    const client = await slice.client('leaving');
    await add(client);
    expect((await slice.askTls(client, 'DELETE', `/1.0/certificates/${client.certificate.fingerprint}`)).status).toBe(200);
    expect((await slice.askTls(client, 'GET', '/1.0/instances')).status).toBe(403);
  });

  test('or only limited closes what was opened with more rights', async () => {
    const client = await slice.client('shrinking');
    await add(client);
    const socket = listen(client, '/1.0/events?all-projects=true');
    await once(socket, 'open');
    const closed = once(socket, 'close');
    await slice.ok('PATCH', `/1.0/certificates/${client.certificate.fingerprint}`, { restricted: true });
    await closed;
    expect((await slice.askTls(client, 'GET', '/1.0/projects')).metadata).toEqual([]);
  });
});
