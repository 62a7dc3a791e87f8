import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { ApplyPlan } from '@incus/api/server/apply.js';
import { insertBackupRepository } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

const config = { 'backups.schedule': '@daily' };
const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

/** The request must succeed. */
async function warningOf(...request: Parameters<DaemonSlice['ask']>): Promise<string> {
  const answer = await slice.ask(...request);
  expect(answer.status === 202 ? await slice.outcome(answer) : answer.error).toBe('');
  return decodeURIComponent(String(answer.headers['x-incus-warning'] ?? ''));
}

test('without any repository, the warning says how to create one', async () => {
  const warning = await warningOf('POST', '/1.0/instances', { name: 'web', source: { type: 'none' }, config });
  expect(warning).toMatch(/instance "web" cannot run.*incus backup repository create.*incus config set web backups.repository=REPOSITORY/);
  const repository = { name: 'vault', description: '', url: '/nowhere', config: { 'prune.schedule': '@never' }, secrets: {} };
  await slice.store.transaction(async (tx) => insertBackupRepository(tx, repository));
});

test('profiles and volumes warn with the command that mends it, but not for other keys or @never', async () => {
  expect(await warningOf('POST', '/1.0/profiles', { name: 'p', config })).toContain('incus profile set p backups.repository=vault');
  expect(await warningOf('POST', VOLUMES, { name: 'v', config })).toContain('incus storage volume set pool v backups.repository=vault');
  for (const url of ['/1.0/instances/web', '/1.0/profiles/p', `${VOLUMES}/v`]) {
    expect(await warningOf('PATCH', url, { config: { 'user.a': 'b' } })).toBe('');
    expect(await warningOf('PATCH', url, { config: { 'backups.schedule': '@weekly' } })).toContain('backups.repository=vault');
    expect(await warningOf('PATCH', url, { config: { 'backups.schedule': '@never' } })).toBe('');
  }
});

test('a profile that takes the repository away from an instance with a schedule warns', async () => {
  expect(await warningOf('PUT', '/1.0/profiles/p', { config: { 'backups.repository': 'vault' } })).toBe('');
  expect(await warningOf('PATCH', '/1.0/instances/web', { config, profiles: ['default', 'p'] })).toBe('');
  expect(await warningOf('PUT', '/1.0/profiles/p', { config: {} })).toContain('instance "web" cannot run');
});

test('the plan of a stack has one note for each object, and none for a service whose stack has the repository', async () => {
  const db = { kind: 'instance', name: 'db', config };
  const post = { set: 'compose.shop', merge: true, objects: [db, { kind: 'volume', name: 'data', pool: 'pool', config }] };
  const noted = async (): Promise<string[]> =>
    (await slice.ok<ApplyPlan>('POST', '/1.0/x-plans/apply', post)).notes.flatMap(({ name, message }) =>
      /cannot run/.test(message) ? name : [],
    );
  expect((await noted()).sort()).toEqual(['data', 'db']);
  await warningOf('POST', '/1.0/x-apply', post);
  expect(await warningOf('PATCH', '/1.0/x-stacks/shop', { config: { 'backups.repository': 'vault' } })).toBe('');
  expect(await noted()).toEqual(['data']);
});
