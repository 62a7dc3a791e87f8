import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import type { SqlValue } from '../../sqlite/connection.js';
import type { View } from '../../store/store.js';
import { instancesNaming } from './disk-volumes.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.ok('POST', '/1.0/projects', { name: 'team', config: { 'features.profiles': 'false' } });
  for (const project of ['default', 'team'])
    await slice.ok('POST', `/1.0/storage-pools/pool/volumes/custom?project=${project}`, { name: 'v' });
  await slice.ok('POST', '/1.0/profiles', { name: 'data', devices: { d: { type: 'disk', pool: 'pool', source: 'v/dir', path: '/d' } } });
  await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'c', source: { type: 'none' }, profiles: ['default', 'data'] }));
});
afterAll(() => slice.dispose());

const TEAM = "(SELECT id FROM projects WHERE name = 'team')";
const USED = `type = 2 AND project_id <> ${TEAM}`;

test.each([
  [`UPDATE instances SET project_id = ${TEAM}`, 'volume "v" of its disk "d" would stay in project "default"'],
  [`UPDATE storage_volumes SET name = 'w' WHERE ${USED}`, 'disk "d" of instance "c" would no longer reach it'],
  [`DELETE FROM storage_volumes WHERE ${USED}`, 'disk "d" of instance "c" would no longer reach it'],
])('a transaction that calls no check is refused: %s', async (sql, message) => {
  await expect(slice.store.transaction(async (tx) => tx.run(sql))).rejects.toThrow(message);
});

test('finding the users of a volume scans no table', () => {
  const plans = slice.store.readNow((view) => {
    const steps: string[] = [];
    const all = <Row>(sql: string, ...params: SqlValue[]): Row[] => {
      steps.push(...view.all<{ detail: string }>(`EXPLAIN QUERY PLAN ${sql}`, ...params).map(({ detail }) => detail));
      return view.all<Row>(sql, ...params);
    };
    const explaining: View = {
      revision: view.revision,
      all,
      get: <Row>(sql: string, ...params: SqlValue[]) => all<Row>(sql, ...params)[0],
    };
    expect(instancesNaming(explaining, { pool: 'pool', project: 'default', name: 'v' })).toHaveLength(1);
    return steps;
  });
  expect(plans.filter((step) => /^SCAN (i|c|d|x|instances\w*)\b/.test(step))).toEqual([]);
});

test('an instance whose disk is already broken can be edited and renamed, and a new volume repairs it', async () => {
  await slice.store.adminSql((connection) => connection.run(`DELETE FROM storage_volumes WHERE ${USED}`));
  await slice.ok('PATCH', '/1.0/instances/c', { config: { 'user.a': 'b' } });
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/c', { name: 'd' }))).toBe('');
  await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'spare' });
  await slice.store.transaction(async (tx) => tx.run("UPDATE storage_volumes SET name = 'v' WHERE name = 'spare'"));
  expect(slice.store.readNow((view) => instancesNaming(view, { pool: 'pool', project: 'default', name: 'v' }))).toHaveLength(1);
});
