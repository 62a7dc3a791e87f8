import { once } from 'node:events';
import { afterAll, beforeAll, beforeEach, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';
import { archive, METADATA, sha256 } from '../../../../../../test/fixtures/images-slice.js';
import { RoleHolder } from '../../../../../../test/fixtures/role-holder.js';
import { until } from '../../../../../../test/fixtures/until.js';

const IMAGE = archive({ 'metadata.yaml': METADATA, 'rootfs/etc/motd': 'private' });
const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';

let slice: DaemonSlice;
let client: RoleHolder;
let restricted: RoleHolder;

const set = (source: string) => slice.ask('PATCH', '/1.0', { config: { 'authorization.scriptlet': source } });
/** Waits until the clients have noticed that their connections were ended. */
async function rule(expression: string, more = ''): Promise<void> {
  expect((await set(`def authorize(details, object, entitlement):\n  return ${expression}\n${more}`)).error).toBe('');
  const isIdle = ({ client: { agent } }: RoleHolder): boolean => Object.keys(agent.freeSockets).length === 0;
  await until(() => isIdle(client) && isIdle(restricted), 5000, 'the connections to end');
}
const status = async (...request: Parameters<RoleHolder['ask']>): Promise<number> => (await client.ask(...request)).status;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.listen();
  await slice.addPool();
  await slice.ok('POST', '/1.0/projects', { name: 'web', config: { 'features.profiles': 'false' } });
  for (const name of ['open', 'hidden']) {
    await slice.outcome(await slice.ask('POST', '/1.0/instances', { name, source: { type: 'none' } }));
    for (const path of ['/1.0/profiles', '/1.0/network-acls', '/1.0/network-address-sets', VOLUMES]) await slice.ok('POST', path, { name });
  }
  await slice.outcome(await slice.ask('POST', '/1.0/images', IMAGE, { 'content-type': 'application/octet-stream' }));
  client = await RoleHolder.trusted(slice, 'client');
  restricted = await RoleHolder.trusted(slice, 'restricted', { restricted: true, projects: ['web'] });
});
afterAll(() => slice.dispose());
beforeEach(async () => void (await set('')));

test.each([
  ['foo', 'foo'],
  ['def other():\n  pass', 'the function "authorize" is required'],
  ['def authorize(details):\n  pass', 'defines arguments ["details"]'],
  ['def authorize(details, object, entitlement):\n  pass\ndef get_project_access(name):\n  pass', '"get_project_access" defines arguments'],
])('an invalid scriptlet is refused: %j', async (source, reason) => {
  expect(await set(source)).toMatchObject({ status: 400, error: expect.stringContaining(reason) });
});

test('the scriptlet decides by entitlement and object for remote clients, and not for the socket', async () => {
  await rule('object == "instance:default/open" and entitlement in ["can_view", "can_manage_snapshots"]');
  expect(await client.errorOf('POST', '/1.0/instances/open/snapshots', { name: 'allowed' })).toBe('');
  expect(await client.errorOf('DELETE', '/1.0/instances/open')).toBe(
    'Permission denied: the authorization scriptlet does not grant "can_edit" on "instance:default/open"',
  );
  expect([await status('GET', '/1.0/instances/hidden'), await status('POST', '/1.0/projects', { name: 'x' })]).toEqual([403, 403]);
  expect((await client.ask('GET', '/1.0/instances?all-projects=true')).metadata).toEqual(['/1.0/instances/open']);
  expect((await slice.ask('GET', '/1.0/instances/hidden')).status).toBe(200);
});

test('an object that the scriptlet denies is in no list, and is not reached by another spelling or a reference', async () => {
  await rule(`not object.endswith("/hidden") and object not in ["image:default/${sha256(IMAGE)}"]`);
  for (const path of ['/1.0/instances', '/1.0/profiles', '/1.0/images', VOLUMES]) {
    const { status: code, metadata } = await client.ask('GET', `${path}?recursion=1`);
    expect([code, JSON.stringify(metadata)]).toEqual([200, expect.not.stringMatching(`hidden|${sha256(IMAGE)}`)]);
  }
  const paths = ['network-acls', 'network-address-sets', 'metrics', 'instances/hidden%2Fsnap', `images/${sha256(IMAGE).slice(0, 8)}`];
  for (const path of paths) expect([path, await status('GET', `/1.0/${path}`)]).toEqual([path, 403]);
  expect(await status('PUT', '/1.0/instances', { state: { action: 'start' } })).toBe(403);
  const devices = { data: { type: 'disk', pool: 'pool', source: 'hidden', path: '/data' } };
  expect(await status('PATCH', '/1.0/instances/open', { devices })).toBe(403);
  await rule('object != "profile:default/hidden"');
  expect([await status('GET', '/1.0/profiles/hidden?project=web'), await status('GET', '/1.0/network-acls')]).toEqual([403, 200]);
});

test('without the right to read its files, an instance is neither published, migrated nor copied', async () => {
  await rule('entitlement != "can_access_files"');
  for (const [path, body] of [
    ['/1.0/images', { source: { type: 'instance', name: 'open' } }],
    ['/1.0/instances/open', { migration: true }],
    ['/1.0/instances/open', { migration: true, project: 'web' }],
    ['/1.0/instances', { name: 'copy', source: { type: 'copy', source: 'open' } }],
    [`${VOLUMES}/open`, { migration: true }],
    [`${VOLUMES}/open`, { name: 'open', project: 'web' }],
  ] as const)
    expect(await client.errorOf('POST', path, body)).toContain('does not grant "can_access_files"');
});

test('a refresh by copy or migration needs the right to edit its target', async () => {
  await rule('entitlement != "can_edit"');
  for (const source of [
    { type: 'copy', source: 'open', name: 'open', pool: 'pool', refresh: true },
    { type: 'migration', mode: 'push', refresh: true },
  ]) {
    const post = { name: 'hidden', source };
    expect(await client.errorOf('POST', '/1.0/instances', post)).toContain('"can_edit" on "instance:default/hidden"');
    expect(await client.errorOf('POST', VOLUMES, post)).toContain('"can_edit" on "storage_volume:default/pool/custom/hidden"');
  }
});

test('details name the caller, the project and the certificate', async () => {
  const { fingerprint } = client.client.certificate;
  const facts = 'details.Username, details.Protocol, details.ProjectName, details.IsAllProjectsRequest, details.Certificate.name';
  await rule(`[${facts}, len(details.Chain[0].Subject.CommonName) > 0] == ["${fingerprint}", "tls", "web", False, "client", True]`);
  expect([await status('GET', '/1.0?project=web'), await status('GET', '/1.0')]).toEqual([200, 403]);
});

test('a scriptlet gives a restricted certificate no more than its projects, and a failing one refuses', async () => {
  await rule('True');
  expect((await restricted.ask('GET', '/1.0/instances/open')).status).toBe(403);
  expect((await restricted.ask('GET', '/1.0/profiles?project=web')).metadata).toHaveLength(3);
  expect(await status('GET', '/1.0/metrics/targets')).toBe(200);
  for (const expression of ['"yes"', 'details.Missing']) {
    await rule(expression);
    expect(await client.ask('GET', '/1.0')).toMatchObject({ status: 403, error: expect.stringContaining('scriptlet execution failed') });
  }
});

test('the check of a right names the scriptlet when it refuses or fails, also beside a missing role', async () => {
  const self = async (caller: RoleHolder, entitlement: string): Promise<unknown> =>
    (await caller.ask('GET', `/1.0/x-auth/self?entitlement=${entitlement}&object=instance/open`)).metadata;
  const refusal = 'Permission denied: the authorization scriptlet does not grant "can_exec" on "instance:default/open"';
  await rule('entitlement == "can_view" or (entitlement == "can_edit" and fail("broken"))');
  expect(await self(client, 'can_view')).toMatchObject({ check: { allowed: true }, notes: [expect.stringContaining('scriptlet')] });
  expect(await self(client, 'can_exec')).toMatchObject({ check: { allowed: false, reason: refusal } });
  expect(await self(client, 'can_edit')).toMatchObject({ check: { allowed: false, reason: expect.stringContaining('broken') } });
  expect(await self(restricted, 'can_exec')).toMatchObject({
    check: { allowed: false, reason: `User does not have permission for project "default". ${refusal}` },
  });
});

test('a new scriptlet ends the open connections of remote clients', async () => {
  const { socket } = await client.listen('type=lifecycle');
  const closed = once(socket, 'close');
  await rule('False');
  await closed;
  expect(socket.readyState).toBe(socket.CLOSED);
});

test('the access API lists whom the scriptlet names', async () => {
  await rule('True', 'def get_instance_access(project_name, instance_name):\n  return [project_name + "-" + instance_name]\n');
  expect(await slice.ok('GET', '/1.0/instances/open/access')).toEqual([
    { identifier: 'default-open', role: 'unknown', provider: 'scriptlet' },
  ]);
  expect(await slice.ok('GET', '/1.0/projects/web/access')).toEqual([]);
  await rule('True', 'def get_project_access(project_name):\n  return [project_name]\n');
  expect(await slice.ok('GET', '/1.0/projects/web/access')).toMatchObject([{ identifier: 'web' }]);
});
