import { once } from 'node:events';
import { request } from 'node:https';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { AuthTokenSecret } from '@incus/api/access/auth-token.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { RoleHolder } from '../../../../../test/fixtures/role-holder.js';
import { until } from '../../../../../test/fixtures/until.js';
import { RevokedOperations } from '../operations/revoked-operations.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';

const EMPTY = { source: { type: 'none' }, devices: { root: { type: 'disk', path: '/', pool: 'pool' } } };
const REDUCED = 'Your permissions were reduced during the request';
const REVOKED = 'Your access was revoked during the request';

let slice: DaemonSlice;
let address: string;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  address = await slice.listen();
  await slice.addPool();
  for (const name of ['web', 'other']) await slice.ok('POST', '/1.0/projects', { name });
});
afterAll(() => slice.dispose());

type Ask = (...request: Parameters<RoleHolder['ask']>) => Promise<Answer>;

async function token(name: string, role: object): Promise<string> {
  await slice.ok('POST', '/1.0/x-auth/groups?x-allow-root=true', { name, roles: [role] });
  return (await slice.ok<AuthTokenSecret>('POST', '/1.0/x-auth/tokens', { name, groups: [name] })).token;
}

async function operator(name: string): Promise<Ask> {
  const authorization = `Bearer ${await token(name, { role: 'operator', type: 'project', name: 'web' })}`;
  const client = await slice.client(name);
  return (method, path, body) => slice.askTls(client, method, path, body, { authorization });
}

async function tenant(name: string): Promise<{ readonly ask: Ask; readonly path: string }> {
  const holder = await RoleHolder.trusted(slice, name, { restricted: true, projects: ['web', 'other'] });
  return { ask: (...asked) => holder.ask(...asked), path: `/1.0/certificates/${holder.client.certificate.fingerprint}` };
}

/** The operation waits for the instance's lock while the rights change. @returns Its error, and whether the snapshot exists. */
async function snapshotDuring(name: string, ask: Ask, change: () => Promise<unknown>): Promise<[error: string, exists: boolean]> {
  await slice.outcome(await slice.ask('POST', '/1.0/instances?project=web', { name, ...EMPTY }));
  const path = `/1.0/instances/${name}/snapshots?project=web`;
  const id = slice.store.readNow((view) => view.get<{ id: number }>('SELECT id FROM instances WHERE name = ?', name)?.id ?? 0);
  const accepted = await slice.get(InstanceRuntime).exclusive(id, 'update', async () => {
    const answer = await ask('POST', path, { name: 's' });
    await change();
    return answer;
  });
  return [await slice.outcome(accepted), (await slice.ok<string[]>('GET', path)).length > 0];
}

test('an operation that has not committed fails when its token is deleted, also if a new token gets the name', async () => {
  const replace = async (): Promise<void> => {
    await slice.ok('DELETE', '/1.0/x-auth/tokens/deleted');
    await slice.ok('POST', '/1.0/x-auth/tokens', { name: 'deleted', groups: ['deleted'] });
  };
  expect(await snapshotDuring('a', await operator('deleted'), replace)).toEqual([expect.stringContaining(REVOKED), false]);
});

test('an operation that has not committed fails when its token has expired', async () => {
  const expire = () =>
    slice.store.transaction(async (tx) => tx.run("UPDATE auth_tokens SET expires_at = '2001-01-01T00:00:00Z' WHERE name = 'expired'"));
  expect(await snapshotDuring('x', await operator('expired'), expire)).toEqual([expect.stringContaining(REVOKED), false]);
});

test.each(['first', 'next'])('an operation that has not committed fails when the %s scriptlet denies it', async (name) => {
  const set = (source: string) => slice.ok('PATCH', '/1.0', { config: { 'authorization.scriptlet': source } });
  const answering = (answer: string): string => `def authorize(details, object, entitlement):\n  return ${answer}\n`;
  if (name === 'next') await set(answering('True'));
  const outcome = await snapshotDuring(name, await operator(name), () => set(answering('False'))).finally(() => set(''));
  expect(outcome).toEqual([expect.stringContaining(REDUCED), false]);
});

test('a migration that waits for its peer is cancelled when its caller loses the project, and that of a different caller is not', async () => {
  await slice.outcome(await slice.ask('POST', '/1.0/instances?project=web', { name: 'z', ...EMPTY }));
  const [leaving, staying] = [await tenant('leaving'), await tenant('staying')];
  const offer = async ({ ask }: { ask: Ask }) => (await ask('POST', '/1.0/instances/z?project=web', { migration: true })).operation;
  const [revoked, kept] = [await offer(leaving), await offer(staying)];
  await slice.ok('PATCH', leaving.path, { projects: ['other'] });
  await slice.get(RevokedOperations).reviews.now();
  const statusOf = async (url: string): Promise<string> => (await slice.ok<{ status: string }>('GET', url)).status;
  expect([await statusOf(revoked), await statusOf(kept)]).toEqual([expect.stringMatching(/^Cancel/), 'Running']);
  await slice.ok('DELETE', kept);
});

test('an operation that has not committed fails when its role is lowered', async () => {
  const lower = () => slice.ok('PATCH', '/1.0/x-auth/groups/lowered', { roles: [{ role: 'viewer', type: 'project', name: 'web' }] });
  expect(await snapshotDuring('b', await operator('lowered'), lower)).toEqual([expect.stringContaining(REDUCED), false]);
});

test('an operation of a certificate fails when that is removed or loses the project, and not when it loses a different one', async () => {
  const [removed, narrowed, kept] = [await tenant('removed'), await tenant('narrowed'), await tenant('kept')];
  const limit = (path: string, project: string) => () => slice.ok('PATCH', path, { projects: [project] });
  expect(await snapshotDuring('c', removed.ask, () => slice.ok('DELETE', removed.path))).toEqual([expect.stringContaining(REVOKED), false]);
  expect(await snapshotDuring('d', narrowed.ask, limit(narrowed.path, 'other'))).toEqual([expect.stringContaining(REDUCED), false]);
  expect(await snapshotDuring('e', kept.ask, limit(kept.path, 'web'))).toEqual(['', true]);
});

test('a PATCH, whose event names no requestor, is checked too', async () => {
  const { ask, path } = await tenant('patcher');
  await slice.outcome(await slice.ask('POST', '/1.0/instances?project=web', { name: 'patched', ...EMPTY }));
  const runtime = slice.get(InstanceRuntime);
  const id = slice.store.readNow((view) => getInstance(view, 'web', 'patched').id);
  await runtime.exclusive(id, 'update', async () => {
    const waits = jest.spyOn(runtime, 'exclusive');
    const answer = ask('PATCH', '/1.0/instances/patched?project=web', { config: { 'user.late': 'yes' } }).catch(() => 'closed');
    // The daemon also takes the lock by itself, to write backup.yaml.
    await until(() => waits.mock.calls.some(([, activity]) => activity === 'update'), 5000, 'the request to wait');
    waits.mockRestore();
    await slice.ok('DELETE', path);
    expect(await answer).toBe('closed');
  });
  const config = await runtime.exclusive(id, 'update', () => slice.store.read((view) => getInstance(view, 'web', 'patched').config));
  expect(config['user.late']).toBeUndefined();
});

test('a revocation ends a request for a new token whose body has not arrived', async () => {
  const authorization = `Bearer ${await token('leaver', { role: 'admin', type: 'server' })}`;
  const headers = { authorization, expect: '100-continue' };
  const sent = request(`https://${address}/1.0/x-auth/tokens`, { method: 'POST', headers, rejectUnauthorized: false, agent: false });
  sent.write('{"name": "late", ');
  await once(sent, 'continue');
  const ended = once(sent, 'response').catch(() => 'closed');
  await slice.ok('GET', '/1.0');
  await slice.ok('DELETE', '/1.0/x-auth/tokens/leaver');
  sent.end('"groups": ["leaver"]}');
  expect(await ended).toBe('closed');
  expect((await slice.ask('GET', '/1.0/x-auth/tokens/late')).status).toBe(404);
});

test('an administrator can delete its own token', async () => {
  const authorization = `Bearer ${await token('self', { role: 'admin', type: 'server' })}`;
  const answer = await slice.askTls(await slice.client('self'), 'DELETE', '/1.0/x-auth/tokens/self', undefined, { authorization });
  expect(answer.status).toBe(200);
});
