import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { ProjectState } from '@incus/api/projects/project.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';

const TOO_LARGE = 'raise "limits.database"';
const text = (bytes: number) => ({ 'user.text': 'x'.repeat(bytes) });

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

async function errorOf(...request: Parameters<DaemonSlice['ask']>): Promise<string> {
  const answer = await slice.ask(...request);
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}

test('a restricted project has a limit without the key, which large profiles reach', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'greedy', config: { restricted: 'true' } });
  const create = (name: string): Promise<string> => errorOf('POST', '/1.0/profiles?project=greedy', { name, config: text(3_000_000) });
  expect([await create('a'), await create('b'), await create('c')]).toEqual(['', '', expect.stringContaining(TOO_LARGE)]);
  await slice.ok('DELETE', '/1.0/profiles/a?project=greedy');
  expect(await create('c')).toBe('');
});

test('a project that is over its limit starts, stops, shrinks and deletes, but does not grow', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'over', config: { 'features.profiles': 'false' } });
  const [instance, query] = ['/1.0/instances/big', '?project=over'];
  expect(await errorOf('POST', `/1.0/instances${query}`, { name: 'big', source: { type: 'none' }, config: text(50_000) })).toBe('');
  await slice.ok('PATCH', '/1.0/projects/over', { config: { 'limits.database': '20KiB' } });
  const { resources } = await slice.ok<ProjectState>('GET', '/1.0/projects/over/state');
  expect(resources['database']?.Limit).toBe(20_480);
  expect(resources['database']?.Usage).toBeGreaterThan(50_000);

  expect(await errorOf('POST', `${instance}/snapshots${query}`, { name: 's' })).toContain(TOO_LARGE);
  expect(await errorOf('PATCH', instance + query, { config: text(51_000) })).toContain(TOO_LARGE);
  expect(await errorOf('PATCH', instance + query, { config: { 'security.protection.delete': 'false' } })).toBe('');
  for (const action of ['start', 'stop']) expect(await errorOf('PUT', `${instance}/state${query}`, { action, force: true })).toBe('');
  expect(await errorOf('PATCH', instance + query, { config: text(40_000) })).toBe('');
  expect(await errorOf('DELETE', instance + query)).toBe('');
});

test('a full default project does not refuse the objects of the server, and a network counts', async () => {
  await slice.ok('PATCH', '/1.0/projects/default', { config: { 'limits.database': '100KiB' } });
  const network = { name: 'large', config: { 'ipv4.address': 'none', 'ipv6.address': 'none', ...text(200_000) } };
  expect(await errorOf('POST', '/1.0/networks', network)).toContain(TOO_LARGE);
  expect((await slice.ask('GET', '/1.0/networks/large')).status).toBe(404);
  await slice.ok('PATCH', '/1.0/projects/default', { config: { 'limits.database': '1B' } });
  expect(await errorOf('POST', '/1.0/x-auth/groups', { name: 'admins' })).toBe('');
});
