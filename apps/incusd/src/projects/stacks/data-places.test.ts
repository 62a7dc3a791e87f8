import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import type { ProtectionPlan } from '@incus/api/cluster/protection-setup.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { insertBackupRepository } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { takeSeries } from '@incus/db/repositories/backups/backup-series.repository.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { dataPlacesOf, includedPaths } from './data-places.js';

const SET = 'compose.shop';
const PLAN = '/1.0/x-protection/x-plan';
const ENABLE = { action: 'enable', stack: 'shop' };

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.store.transaction(async (tx) =>
    insertBackupRepository(tx, { name: 'r', description: '', url: slice.dir, config: {}, secrets: { password: 'x' } }),
  );
});
afterEach(() => done('DELETE', '/1.0/x-stacks/shop?volumes=true'));
afterAll(() => slice.dispose());

const done = async (method: 'POST' | 'DELETE', url: string, body?: object): Promise<void> =>
  expect(await slice.outcome(await slice.ask(method, url, body))).toBe('');

const bind = (source: string, more: ConfigMap = {}): ConfigMap => ({
  type: 'disk',
  source,
  path: `/in${source}`,
  required: 'false',
  ...more,
});

function apply(devices: DevicesMap, jobPaths: readonly object[] = []): Promise<void> {
  const volumes = ['data', 'dumps'].map((name) => ({ kind: 'volume', name, pool: 'pool' }));
  const objects = [...volumes, { kind: 'instance', name: 'db', config: { 'backups.volumes': 'stack' }, devices }];
  return done('POST', '/1.0/x-apply', { set: SET, merge: true, objects, source: { job_paths: jobPaths } });
}

const places = () => slice.store.readNow((view) => dataPlacesOf(view, [getInstance(view, 'default', 'db')], SET));

test('volumes are included unless their disks exclude them, also those that no service mounts', async () => {
  await apply({ data: { type: 'disk', pool: 'pool', source: 'data', path: '/data', 'source.backup': 'false' } });
  expect(places().volumes).toMatchObject([
    { name: 'pool/data', isExcluded: true },
    { name: 'pool/dumps', isExcluded: false, mounts: [] },
  ]);
});

test('only a writable path that can hold data needs a choice', async () => {
  const sources = {
    app: bind('/srv/app', { 'source.backup': 'true' }),
    inside: bind('/srv/app/uploads'),
    films: bind('/srv/films', { 'source.backup': 'false' }),
    music: bind('/srv/music', { readonly: 'true' }),
    bus: bind('/run/dbus'),
    open: bind('/srv/open'),
  };
  const jobPaths = [
    { service: 'dump', source: '/srv/dumps', backup: 'true' },
    { service: 'dump', source: '/srv/reports', backup: '' },
  ];
  await apply(sources, jobPaths);
  const { paths } = places();
  expect(includedPaths(paths).sort()).toEqual(['/srv/app', '/srv/dumps']);
  expect(paths.filter(({ obstacle }) => obstacle).map(({ name }) => name)).toEqual(['/srv/open', '/srv/reports']);
  const { error } = await slice.ask('POST', PLAN, ENABLE);
  expect(error).toMatch(/would lack \/srv\/open: .* disk "open" of instance "db"\. .*would lack \/srv\/reports: .* service "dump"/);
});

test('protection schedules and makes the backups of the stack and the server, and names a repository on the same disk', async () => {
  await apply({});
  expect(await slice.ok<ProtectionPlan>('POST', PLAN, ENABLE)).toEqual({
    changes: [
      expect.stringMatching(/^Back up stack "shop" to "r" .*backups\.keep=7,7d,4w,12m/),
      'Make a backup of stack "shop" now, with pool/dumps, pool/data',
      expect.stringContaining('server.schedule=@hourly server.keep=24h,7d,4w,12m'),
      'Make a backup of the server now',
    ],
    notes: expect.arrayContaining([expect.stringContaining('on the same disk as the data')]),
  });
});

test('protection sets no retention that would delete earlier backups', async () => {
  await apply({});
  await slice.store.transaction(async (tx) => takeSeries(tx, { kind: 'instance', id: getInstance(tx, 'default', 'db').id }, 'earlier'));
  const { changes } = await slice.ok<ProtectionPlan>('POST', PLAN, { action: 'enable', instances: ['db'] });
  expect(changes[0]).toBe('Back up stack "shop" to "r" (backups.repository=r backups.schedule=@daily)');
});

test("the server is not backed up to a tenant's repository", async () => {
  await apply({});
  await slice.ok('POST', '/1.0/projects', { name: 'tenant', config: { restricted: 'true', 'restricted.backups.repositories': 'r' } });
  const { changes, notes } = await slice.ok<ProtectionPlan>('POST', PLAN, ENABLE);
  await slice.ok('DELETE', '/1.0/projects/tenant');
  expect(changes.join()).not.toContain('server');
  expect(notes).toContainEqual(expect.stringContaining('The server itself gets no backups'));
});

test('an export names the places that its format leaves out', async () => {
  await apply({ data: { type: 'disk', pool: 'pool', source: 'data', path: '/data' }, app: bind('/srv/app') });
  const answer = await slice.ask('POST', '/1.0/instances/db/backups', {});
  expect(await slice.outcome(answer)).toBe('');
  expect(decodeURIComponent(JSON.stringify(answer.headers))).toContain('The export does not hold the data in volume pool/data, /srv/app');
});
