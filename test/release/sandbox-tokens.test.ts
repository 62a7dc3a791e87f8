/** API tokens in the client and the library, and the caches of a tenant, in a cluster on fake drivers. */
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { createServer } from 'node:tls';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { connect, createIdentity } from '@incus/client/index.js';
import type { CommandResult } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';

jest.setTimeout(180_000);

let cluster: FakeCluster;
let url: string;
let token: string;
let plain: string;
let home: string;

const admin = (line: string): string => cluster.member(1).ok(line.split(' '), { client: 'ours' }).trim();
const client = (line: string, env: Record<string, string> = {}): CommandResult =>
  cluster.member(1).incus(line.split(' '), { client: 'ours', env: { INCUS_CONF: home, INCUS_DIR: join(home, 'none'), ...env } });
const tenant = (line: string, env: Record<string, string> = {}): CommandResult =>
  client(line, { INCUS_URL: url, INCUS_TOKEN: token, INCUS_PROJECT: 'ci', ...env });

beforeAll(async () => {
  cluster = await FakeCluster.start('tokens', 3);
  for (const member of ['m1', 'm2', 'm3']) admin(`storage create pool dir --target ${member}`);
  admin('storage create pool dir');
  cluster.importImage('tiny');
  admin('project create ci -c restricted=true -c features.images=false');
  admin('profile device add default root disk path=/ pool=pool --project ci');
  admin('auth group create ci');
  admin('auth role add ci operator project/ci');
  token = admin('auth token create pinned --groups ci --pin');
  plain = admin('auth token create plain --groups ci');
  url = `https://${admin('config get core.https_address')}`;
  home = join(cluster.member(1).dir, 'job-home');
});

afterAll(() => cluster.dispose());

test('the environment is enough, also with a dead first address, and nothing is saved or logged', () => {
  const result = tenant('run tiny --debug -- echo ran', { INCUS_URL: `https://127.0.0.1:1,${url}` });
  expect(result).toMatchObject({ status: 0, stdout: 'ran\n' });
  expect(result.stderr).not.toContain('incus_');
  expect(existsSync(home)).toBe(false);
  const certificate = join(cluster.member(1).dir, 'cluster.crt');
  for (const value of [certificate, readFileSync(certificate, 'utf8')])
    expect(tenant('list', { INCUS_TOKEN: plain, INCUS_SERVER_CERT: value }).status).toBe(0);
  expect(tenant('list', { INCUS_TOKEN: plain, INCUS_SERVER_FINGERPRINT: token.slice(-64) }).status).toBe(0);
  expect(tenant('list', { INCUS_TOKEN: plain }).stderr).toContain('The token was not sent');
  expect(tenant('list', { INCUS_TOKEN: '' }).stderr).toContain('INCUS_TOKEN is empty');
  expect(tenant('list', { INCUS_URL: 'http://127.0.0.1:1' }).stderr).toContain('Invalid INCUS_URL');
});

test('a remote keeps its token private, and leaves nothing after a failure or its removal', () => {
  expect(client(`remote add s ${url} --token incus_${'x'.repeat(43)} --accept-certificate`).stderr).toContain('unknown or was deleted');
  expect(client(`remote add s ${url} --token ${plain}_${'0'.repeat(64)} --accept-certificate`).stderr).toContain('mismatch');
  expect(readdirSync(join(home, 'apitokens'))).toEqual([]);
  expect(client(`remote add s ${url} --token ${token}`).status).toBe(0);
  client('remote rename s t');
  expect(client('run t:tiny --name t: -- echo ran').stdout).toBe('ran\n');
  expect(statSync(join(home, 'apitokens/t')).mode & 0o777).toBe(0o600);
  tenant('remote remove t');
  expect(readFileSync(join(home, 'config.yml'), 'utf8')).not.toMatch(/incus_|environment/);
  expect(readdirSync(join(home, 'apitokens'))).toEqual([]);
});

test('a server with a different certificate gets no byte', async () => {
  const { certificate: cert, key } = await createIdentity('other');
  let received = '';
  const server = createServer({ cert, key }, (socket) => socket.on('data', (data) => (received += data)).on('error', () => undefined));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  for (const given of [token, plain]) {
    const incus = await connect({ url: `https://127.0.0.1:${(server.address() as AddressInfo).port}`, token: given });
    await expect(incus.instances.list()).rejects.toThrow('The token was not sent');
    await expect(incus.client.events()).rejects.toThrow('The token was not sent');
    incus.close();
  }
  await once(server.close(), 'close');
  expect(received).toBe('');
});

test('each member gets its own cache, also while one is evacuated, and a volume draws its job to its member', async () => {
  const incus = await connect({ url, token, project: 'ci' });
  const memberOf = async (options: object): Promise<string> => {
    let member = '';
    const before = async (name: string): Promise<void> => {
      await incus.instances
        .files(name)
        .sftp()
        .then((sftp) => sftp.close());
      member = (await incus.instances.get(name)).location;
    };
    await incus.instances.runOnce('tiny', ['echo'], { ...options, before });
    return member;
  };
  const cached = { caches: [{ name: 'deps', path: '/cache' }] };
  const first = await memberOf(cached);
  admin(`cluster evacuate ${first} --force`);
  expect(await Promise.all([1, 2, 3, 4].map(() => memberOf(cached)))).not.toContain(first);
  admin(`cluster restore ${first} --force`);
  expect(admin('storage volume list pool --project ci -c n -f csv')).toMatch(/^deps(\ndeps){1,2}$/);
  admin('storage volume create pool data --target m3 --project ci');
  expect(await memberOf({ volumes: [{ name: 'data', path: '/data' }] })).toBe('m3');
  incus.close();
});
