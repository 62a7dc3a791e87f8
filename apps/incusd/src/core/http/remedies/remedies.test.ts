import { X509Certificate } from 'node:crypto';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { Fault, invalid } from '@incus/base/fault.js';
import type { Remedy } from '@incus/base/remedy.js';
import { coded } from '@incus/base/standard-refusal.js';
import { overQuota } from '@incus/api/projects/project-remedies.js';
import { DaemonSlice, type TlsClient } from '../../../../../../test/fixtures/daemon-slice.js';
import { type Caller, daemonIn } from '../../access/caller.js';
import { FaultFilter } from '../fault.filter.js';
import { remedyFor } from './remedy-for.js';

const EMPTY = { source: { type: 'none' } };
const ROOT = { type: 'disk', path: '/', pool: 'pool' };

let slice: DaemonSlice;
let tenant: TlsClient;

async function refusal(path: string, body: unknown): Promise<Remedy> {
  const answer = await slice.askTls(tenant, 'POST', `/1.0/${path}?project=shop`, body);
  return (answer.status === 202 ? await slice.askTls(tenant, 'GET', `${answer.operation}/wait?project=shop`) : answer).remedy;
}

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.listen();
  await slice.ok('POST', '/1.0/projects', { name: 'shop', config: { restricted: 'true', 'limits.disk': '2GiB' } });
  await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'web', ...EMPTY }));
  tenant = await slice.client('tenant');
  const certificate = new X509Certificate(tenant.certificate.certificate).raw.toString('base64');
  await slice.ok('POST', '/1.0/certificates', { name: 'tenant', type: 'client', certificate, restricted: true, projects: ['shop'] });
});
afterAll(() => slice.dispose());

test.each([
  ['invalid-name', 'name', { name: 'a b' }],
  ['invalid-value', 'profiles', { profiles: 1 }],
  ['unknown-key', 'config.limit.cpu', { config: { 'limit.cpu': '1' } }],
  ['invalid-value', 'config.boot.autostart', { config: { 'boot.autostart': 'maybe' } }],
  ['restricted', 'config.security.nesting', { config: { 'security.nesting': 'true' } }],
  ['limit-required', 'devices.main.size', { devices: { main: ROOT } }],
  ['quota-exceeded', 'devices.main.size', { devices: { main: { ...ROOT, size: '3GiB' } } }],
])('a refusal for %s names the field %s', async (x_code, x_field, fields) => {
  const body = { name: 'new', ...EMPTY, devices: { root: { ...ROOT, size: '1GiB' } }, ...fields };
  expect(await refusal('instances', body)).toMatchObject({ x_code, x_field });
});

test('a quota names the limit that would do, but only to callers who see the project', async () => {
  const { x_actions } = await refusal('storage-pools/pool/volumes/custom', { name: 'big', config: { size: '3GiB' } });
  expect(x_actions?.map(({ command }) => command)).toEqual(['incus project info shop', 'incus project set shop limits.disk=3072MiB']);
  const caller: Caller = { ...daemonIn('shop'), identity: { kind: 'tls', fingerprint: 'f', projects: new Set(['shop']) } };
  const error = invalid('Full', overQuota('default', { key: 'limits.disk', used: 1, limit: 1 }));
  expect(remedyFor(error, { caller })).toEqual({ x_code: 'quota-exceeded' });
});

test('a tenant does not learn of an instance in a different project', async () => {
  const url = (name: string): string => `/1.0/instances/${name}?project=shop`;
  expect((await slice.ask('GET', url('web'))).remedy.x_actions?.[0]?.flag).toBe('--project default');
  expect((await slice.askTls(tenant, 'GET', url('web'))).remedy).toEqual((await slice.askTls(tenant, 'GET', url('absent'))).remedy);
});

test('the history keeps the remedy of an operation', async () => {
  expect(await slice.outcome(await slice.ask('PUT', '/1.0/instances/web/state', { action: 'stop', timeout: 30 }))).toContain(
    'already stopped',
  );
  const ended = await slice.ok<Remedy[]>('GET', '/1.0/x-operations?recursion=1');
  expect(ended.find(({ x_code }) => x_code === 'instance-stopped')?.x_actions).toMatchObject([{ command: 'incus start web' }]);
});

test('the remedies for a volume that several members have name a member', () => {
  const url = '/1.0/storage-pools/pool/volumes/custom/data';
  const inUse = remedyFor(invalid('The storage volume is still in use'), { url: `${url}?target=two` });
  expect(inUse.x_actions).toMatchObject([{ command: 'incus storage volume show pool data --target two' }]);
  const ambiguous = remedyFor(invalid('Storage volume found on more than one cluster member'), { url });
  expect(ambiguous).toMatchObject({ x_code: 'target-required', x_actions: [{ flag: '--target MEMBER' }] });
});

test('a remedy follows the code in any wording, also through an error that repeats the message', () => {
  const url = '/1.0/instances/web';
  const cause = invalid('It is off', coded('instance-stopped'));
  const start = { x_code: 'instance-stopped', x_actions: [{ command: 'incus start web' }] };
  expect(remedyFor(cause, { url })).toMatchObject(start);
  expect(remedyFor(new Fault('internal', 'Failed to back up: It is off', {}, { cause }), { url })).toMatchObject(start);
  expect(remedyFor(new Fault('unavailable', 'Try again', {}, { cause }), { url })).toEqual({ x_code: 'unavailable' });
  expect(remedyFor(invalid('Instance is frozen', coded('missing profile')), { url }).x_actions).toMatchObject([
    { command: 'incus profile list' },
  ]);
});

test('only a call between members names its refusal', () => {
  const sent = (url: string): unknown => {
    let body = '';
    const reply = { raw: {}, status: () => reply, header: () => reply, send: (bytes: Buffer) => (body = bytes.toString()) };
    new FaultFilter({} as never).answer(invalid('Somebody has it', coded('in-use')), { url } as never, reply as never);
    return JSON.parse(body);
  };
  expect(sent('/internal/call')).toMatchObject({ x_code: 'in-use', x_refusal: 'in-use' });
  expect(sent('/1.0/profiles/web')).not.toHaveProperty('x_refusal');
});

test('a missing volume group is no missing group of users', () => {
  expect(remedyFor(invalid('Volume group "vg" not found'), { url: '/1.0/storage-pools' })).toEqual({ x_code: 'invalid' });
});

test('an unknown route has a code', async () => {
  expect((await slice.ask('GET', '/1.0/nothing')).remedy).toEqual({ x_code: 'not-found' });
});

test("users' text is quoted in commands, and chooses no remedy", () => {
  const url = '/1.0/profiles/a%3B%20b';
  expect(remedyFor(invalid('Profile is currently in use'), { url }).x_actions?.[0]?.command).toBe("incus profile show 'a; b'");
  expect(remedyFor(invalid('Invalid value "Instance is running"'), { url })).toEqual({ x_code: 'invalid' });
});
