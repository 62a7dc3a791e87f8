import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { LIST_LIMITS } from '@incus/api/values/list-limits.js';
import { getAuthGroup, updateAuthGroup } from '@incus/db/repositories/access/auth-groups.repository.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';

const GROUPS = '/1.0/x-auth/groups';
const times = <T>(count: number, make: (index: number) => T): T[] => Array.from({ length: count }, (_, index) => make(index));
const TOO_MANY_KEYS = Object.fromEntries(times(LIST_LIMITS.configKeys + 1, (index) => [`user.${index}`, 'a']));

let slice: DaemonSlice;
const errorOf = async (...request: Parameters<DaemonSlice['ask']>): Promise<string> => (await slice.ask(...request)).error;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

test.each([
  ['projects', 'projects', 'project_id', {}],
  ['storage-pools', 'storage_pools', 'storage_pool_id', { driver: 'dir' }],
  ['storage-pools/pool/volumes/custom', 'storage_volumes', 'storage_volume_id', {}],
])('%s: too many keys are refused, and stored ones stay usable', async (collection, table, owner, more) => {
  const path = `/1.0/${collection}/long`;
  expect(await errorOf('POST', `/1.0/${collection}`, { name: 'long', config: TOO_MANY_KEYS, ...more })).toContain(
    'Too many configuration keys',
  );
  await slice.ok('POST', `/1.0/${collection}`, { name: 'long', ...more });
  expect(await errorOf('PATCH', path, { config: TOO_MANY_KEYS })).toContain('Too many configuration keys');
  await slice.store.transaction(async (tx) => {
    const insert = `INSERT INTO ${table}_config (id, ${owner}, key, value) SELECT ?, id, ?, 'a' FROM ${table} WHERE name = 'long'`;
    for (const key of Object.keys(TOO_MANY_KEYS)) tx.run(insert, tx.nextId(`${table}_config`), key);
  });
  const stored = await slice.ok<{ readonly config: object }>('GET', path);
  expect(await errorOf('PUT', path, { ...stored, config: { ...stored.config, 'user.0': 'changed' } })).toBe('');
  expect(await errorOf('PUT', path, { ...stored, config: { ...stored.config, 'user.new': 'a' } })).toContain('Too many configuration keys');
});

test('a group with too many members or roles is refused, and a stored one stays usable', async () => {
  const people = times(LIST_LIMITS.groupMembers + 1, (index) => ({ kind: 'oidc' as const, name: `person${index}` }));
  const members = people.map(({ name }) => `oidc/${name}`);
  const roles = times(LIST_LIMITS.groupRoles + 1, () => ({ role: 'viewer', type: 'server' }));
  expect(await errorOf('POST', GROUPS, { name: 'long', members })).toContain('Too many members in a group');
  expect(await errorOf('POST', GROUPS, { name: 'long', roles })).toContain('Too many roles in a group');
  for (const name of ['long', 'short']) await slice.ok('POST', GROUPS, { name, members: ['oidc/person0'] });
  await slice.store.transaction(async (tx) =>
    updateAuthGroup(tx, getAuthGroup(tx, 'long').id, { description: '', members: people, roles: [] }),
  );
  expect(await errorOf('PUT', `${GROUPS}/long`, { description: 'changed', members })).toBe('');
  expect(await errorOf('PUT', `${GROUPS}/long`, { members: [...members, 'oidc/new'] })).toContain('Too many members in a group');
  expect((await slice.ok<object[]>('GET', '/1.0/x-auth/identities?recursion=1')).slice(0, 2)).toEqual([
    { id: 'oidc/person0', name: 'person0', groups: ['long', 'short'] },
    { id: 'oidc/person1', name: 'person1', groups: ['long'] },
  ]);
});
