import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { HealthReport } from '@incus/api/cluster/health.js';
import type { Verification } from '@incus/api/server/verification.js';
import { replicaDiskName } from '@incus/drivers/storage/layout/replica-names.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

const create = async (path: string, body: object): Promise<void> =>
  expect(await slice.outcome(await slice.ask('POST', path, body))).toBe('');
const verify = async (repair: boolean): Promise<string[]> =>
  (await slice.ok<Verification>('POST', '/1.0/x-verify', { repair })).discrepancies.map(
    (one) => `${one.status} ${one.object}: ${one.message}`,
  );

test('health reports a difference until a later run finds none', async () => {
  const isReported = async (): Promise<boolean> =>
    (await slice.ok<HealthReport>('GET', '/1.0/x-health')).findings.some(({ message }) => message.includes('volume "odd"'));
  const { driver, spec } = slice.get(PoolMounts).usable('pool');
  const volume = { type: 'custom', diskName: 'default_odd' } as const;
  await driver.volumes.create(spec, { ...volume, config: {} }, new AbortController().signal);
  expect(await verify(false)).toHaveLength(1);
  await until(isReported, 5000, 'the finding');
  await driver.volumes.delete(spec, volume);
  expect(await verify(false)).toEqual([]);
  await until(async () => !(await isReported()), 5000, 'the end of the finding');
});

test('pools are compared with the database in both directions, and a repair deletes nothing', async () => {
  const volumes = '/1.0/storage-pools/pool/volumes/custom';
  await create('/1.0/instances', { name: 'web', source: { type: 'none' } });
  await create('/1.0/instances/web/snapshots', { name: 'first' });
  await slice.ok('POST', volumes, { name: 'data' });
  await slice.ok('POST', volumes, { name: 'lost' });
  await create(`${volumes}/data/snapshots`, { name: 'kept' });
  expect(await verify(false)).toEqual([]);

  const { driver, spec } = slice.get(PoolMounts).usable('pool');
  const { signal } = new AbortController();
  await driver.volumes.delete(spec, { type: 'custom', diskName: 'default_lost' });
  await driver.volumes.create(spec, { type: 'custom', diskName: 'shop_stray', config: {} }, signal);
  await driver.snapshots.delete(spec, { type: 'container', diskName: 'web', snapshot: 'first' });
  await driver.snapshots.create(spec, { type: 'custom', diskName: 'default_data', snapshot: 'extra' }, signal);
  const expected = [
    'found volume "stray" in project "shop" of pool "pool": It is in the pool, but not in the database',
    'found container "web" of pool "pool": Snapshot "first" is in the database, but not in the pool',
    'found volume "data" of pool "pool": Snapshot "extra" is in the pool, but not in the database',
    'found volume "lost" of pool "pool": It is in the database, but not in the pool',
  ];
  expect(await verify(true)).toEqual(expected);
  expect(await verify(false)).toEqual(expected);
});

test('a replica that belongs to no instance is reported, and a repair keeps it', async () => {
  const { driver, spec } = slice.get(PoolMounts).usable('pool');
  const diskName = replicaDiskName({ key: '0123456789abcdef', volumeId: 7, label: 'a1' });
  const order = { base: undefined, diskBytes: undefined, signal: new AbortController().signal };
  await driver.replicas?.create(spec, { type: 'container', diskName, config: {} }, order);
  for (const repair of [true, false])
    expect(await verify(repair)).toContain(`found replica "${diskName}" of pool "pool": It is in the pool, but belongs to no instance`);
});

test('a pool that is unavailable is named instead of passing', async () => {
  slice.get(PoolMounts).setUnavailable('pool', 'no disk');
  expect(await verify(false)).toEqual(['found pool "pool": Could not be compared: Storage pool is unavailable on this server']);
});
