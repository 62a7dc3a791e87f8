import { once } from 'node:events';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { AuthToken, AuthTokenSecret } from '@incus/api/access/auth-token.js';
import { WebSocket } from 'ws';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';

/** Tokens that programs show instead of a certificate. */

const TOKENS = '/1.0/x-auth/tokens';
let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.listen();
  for (const name of ['web', 'db']) await slice.ok('POST', '/1.0/projects', { name });
  await slice.ok('POST', '/1.0/x-auth/groups?x-allow-root=true', {
    name: 'deployers',
    roles: [{ role: 'operator', type: 'project', name: 'web' }],
  });
});
afterAll(() => slice.dispose());

const make = async (name: string, more: object = {}): Promise<string> =>
  (await slice.ok<AuthTokenSecret>('POST', TOKENS, { name, groups: ['deployers'], ...more })).token;
const asked = async (token: string, path: string): Promise<Answer> =>
  slice.askTls(await slice.client('program'), 'GET', path, undefined, { authorization: `Bearer ${token}` });

test('a token may do what its groups may, and is never shown again', async () => {
  const token = await make('ci', { description: 'Deploys', expiry: '30d' });
  expect(token).toMatch(/^incus_[\w-]{43}$/);
  expect((await asked(token, '/1.0')).metadata).toMatchObject({ auth: 'trusted', auth_user_name: 'ci', auth_user_method: 'token' });
  expect((await asked(token, '/1.0/instances?project=web')).status).toBe(200);
  expect((await asked(`${token}_${'0'.repeat(64)}`, '/1.0/instances?project=web')).status).toBe(200);
  expect((await asked(token, '/1.0/projects/db')).error).toBe('This needs the role "viewer" on project "db"');
  const shown = (): Promise<AuthToken> => slice.ok('GET', `${TOKENS}/ci`);
  await until(async () => (await shown()).last_used_at > '0001-01-02', 5000, 'the use to be recorded');
  const found = await shown();
  expect(found).toMatchObject({ name: 'ci', description: 'Deploys', groups: ['deployers'] });
  expect(Date.parse(found.expires_at) - Date.parse(found.created_at)).toBe(30 * 86_400_000);
  for (const path of [TOKENS, `${TOKENS}?recursion=1`, `${TOKENS}/ci`, '/1.0/x-auth/groups?recursion=1', '/1.0/x-auth/identities'])
    expect(JSON.stringify(await slice.ok('GET', path))).not.toContain(token.slice(6));
  expect(slice.actions()).toContain('auth-token-created /1.0/x-auth/tokens/ci');
});

test('a token that expires or is deleted ends what was opened with it', async () => {
  const open = async (token: string): Promise<WebSocket> => {
    const headers = { authorization: `Bearer ${token}` };
    const socket = new WebSocket(`${slice.websocketUrl}/1.0/events?project=web`, { headers, rejectUnauthorized: false });
    await once(socket, 'open');
    return socket;
  };
  const [short, long] = [await make('short', { expiry: '2S' }), await make('long', { expiry: 'never' })];
  const [first, second] = [await open(short), await open(long)];
  await once(first, 'close');
  expect(await asked(short, '/1.0')).toMatchObject({ status: 401, error: expect.stringContaining('token "short" expired at') });
  expect(second.readyState).toBe(WebSocket.OPEN);
  const end = once(second, 'close');
  await slice.ok('DELETE', `${TOKENS}/long`);
  await end;
  expect(await asked(long, '/1.0')).toMatchObject({ status: 401, error: expect.stringContaining('unknown or was deleted') });
  // A new one of the same name has nothing of the old one.
  expect(await slice.ok('GET', '/1.0/x-auth/groups/deployers')).toMatchObject({ members: ['token/ci', 'token/short'] });
});

test('what cannot be is refused', async () => {
  const post = async (body: object): Promise<string> =>
    (await slice.ask('POST', TOKENS, { name: 'x', groups: ['deployers'], ...body })).error;
  expect(await post({ name: '../x' })).toContain('Invalid token name "../x"');
  expect(await post({ groups: [] })).toContain('name at least one group');
  expect(await post({ groups: ['none'] })).toBe('Group "none" not found');
  expect(await post({ expiry: 'soon' })).toContain('Invalid expiry expression');
  expect(await post({ expiry: '0d' })).toBe('The token would expire at once');
  expect(await post({ name: 'ci' })).toBe('Token "ci" already exists');
  expect((await slice.ask('GET', `${TOKENS}/x`)).status).toBe(404);
});
