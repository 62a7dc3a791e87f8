import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { AuthTokenSecret } from '@incus/api/access/auth-token.js';
import { projectsByUpgradeName } from '@incus/db/repositories/projects/projects.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { missedEvents } from '../events/event-hub.js';
import { holderOf, isSameHolder } from '../operations/history/name-holder.js';
import { OperationsService } from '../operations/operations.service.js';
import type { Caller } from './caller.js';

/** What is kept or replayed belongs to an ID, and not to the next holder of a name (decision 72). */

const [GROUPS, TOKENS] = ['/1.0/x-auth/groups', '/1.0/x-auth/tokens'];
let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.listen();
  await slice.ok('POST', '/1.0/projects', { name: 'web' });
  await slice.ok('POST', GROUPS, { name: 'viewers', roles: [{ role: 'viewer', type: 'project', name: 'web' }] });
});
afterAll(() => slice.dispose());

function begin(project: string, caller?: Caller) {
  const end = new AbortController();
  const run = (): Promise<void> => new Promise((resolve) => end.signal.addEventListener('abort', () => resolve()));
  return { operation: slice.get(OperationsService).begin(caller, { description: 'Testing', project, run }), end: () => end.abort() };
}

const rename = async (from: string, name: string): Promise<void> =>
  expect(await slice.outcome(await slice.ask('POST', `/1.0/projects/${from}`, { name }))).toBe('');

test('a token inherits neither the running nor the ended operations of a former one of its name', async () => {
  const create = async (): Promise<string> => (await slice.ok<AuthTokenSecret>('POST', TOKENS, { name: 'ci', groups: ['viewers'] })).token;
  const caller = { identity: { kind: 'token' }, requestor: { protocol: 'token', username: 'ci', address: '' } } as Caller;
  const first = await create();
  const [ended, running] = [begin('default', caller), begin('default', caller)];
  ended.end();
  await ended.operation.done;
  const client = await slice.client('program');
  const statuses = (token: string): Promise<number[]> =>
    Promise.all(
      [`/1.0/x-operations/${ended.operation.id}`, `/1.0/operations/${running.operation.id}`].map(
        async (path) => (await slice.askTls(client, 'GET', path, undefined, { authorization: `Bearer ${token}` })).status,
      ),
    );
  expect(await statuses(first)).toEqual([200, 200]);
  await slice.ok('DELETE', `${TOKENS}/ci`);
  expect(await statuses(await create())).toEqual([404, 404]);
  running.end();

  const holder = slice.store.readNow((view) => holderOf(view, caller.requestor));
  const ownsReleased = (beganAt: string): boolean => isSameHolder(holder, undefined, beganAt);
  expect([ownsReleased('2020-01-01T00:00:00Z'), ownsReleased(new Date().toISOString())]).toEqual([false, true]);
});

test('a user stays the same while any group lists it, and is a different one afterwards', async () => {
  const id = (): unknown => slice.store.readNow((view) => holderOf(view, { protocol: 'user', username: 'ann', address: '' })).id;
  const join = (name: string): Promise<unknown> => slice.ok('POST', GROUPS, { name, members: ['user/ann'] });
  await join('one');
  await join('two');
  const ids = [id()];
  await slice.ok('DELETE', `${GROUPS}/one`);
  expect(id()).toBe(ids[0]);
  for (let again = 0; again < 2; again++) {
    await slice.ok('DELETE', `${GROUPS}/two`);
    await join('two');
    ids.push(id());
  }
  expect(new Set(ids).size).toBe(3);
});

test('a running operation follows the rename of its project, and leaves a deleted one', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'first' });
  const { operation, end } = begin('first');
  await rename('first', 'second');
  expect(operation.project).toBe('second');
  await slice.ok('DELETE', '/1.0/projects/second');
  await slice.ok('POST', '/1.0/projects', { name: 'second' });
  expect(operation.project).toBe('');
  end();
});

test("replayed events follow a renamed project, and a deleted one's reach only listeners of the whole server", async () => {
  const since = slice.store.revision;
  for (const name of ['shop', 'mine']) {
    await slice.ok('POST', '/1.0/projects', { name });
    await slice.ok('POST', `/1.0/profiles?project=${name}`, { name: `of-${name}` });
    await slice.ok('DELETE', `/1.0/profiles/of-${name}?project=${name}`);
  }
  await slice.ok('DELETE', '/1.0/projects/shop');
  await rename('mine', 'shop');
  await slice.ok('POST', '/1.0/projects', { name: 'mine' });
  const profilesFor = (project: string | undefined, mayView: (name: string) => boolean): unknown[] =>
    missedEvents(slice.store.commitsAfter(since), { types: new Set(['lifecycle']), project, mayView }).flatMap(({ metadata }) => {
      const { action, source } = metadata as { readonly action: string; readonly source: string };
      return action === 'profile-created' ? [/of-\w+/.exec(source)?.[0]] : [];
    });
  for (const project of ['shop', undefined]) expect(profilesFor(project, (name) => name === 'shop')).toEqual(['of-mine']);
  expect(profilesFor('mine', (name) => name === 'mine')).toEqual([]);
  expect(profilesFor(undefined, () => true)).toEqual(['of-shop', 'of-mine']);
});

test('backups of release 0.2.0 belong to the project that had their name at the upgrade', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'upgraded' });
  await slice.store.transaction(async (tx) => {
    tx.run("INSERT INTO projects_upgrade_names (project_id, name) SELECT id, name FROM projects WHERE name = 'upgraded'");
  });
  const names = (): unknown => Object.fromEntries(slice.store.readNow(projectsByUpgradeName));
  await rename('upgraded', 'later');
  await slice.ok('POST', '/1.0/projects', { name: 'upgraded' });
  expect(names()).toEqual({ default: 'default', upgraded: 'later' });
  await slice.ok('DELETE', '/1.0/projects/later');
  expect(names()).toEqual({ default: 'default' });
});
