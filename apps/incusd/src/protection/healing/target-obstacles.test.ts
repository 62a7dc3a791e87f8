import { join } from 'node:path';
import { mkdirSync, symlinkSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { listServers, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { listInstances } from '@incus/db/repositories/instances/instances.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { type Asker, TargetObstacles } from './target-obstacles.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

test('a missing path of the host blocks a failover, and the status hides it from tenants', async () => {
  const created = { type: 'disk', path: '/data', source: '/srv/incus-has-no-such-directory', 'source.create': 'true' };
  const devices = {
    absent: { type: 'unix-char', source: '/dev/incus-has-no-such-device' },
    present: { type: 'unix-char', source: '/dev/zero' },
    created,
    optional: { ...created, required: 'false' },
    excluded: { ...created, 'source.backup': 'false' },
  };
  for (const [name, device] of Object.entries(devices)) {
    const post = { name, source: { type: 'none' }, devices: { device } };
    expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', post))).toBe('');
  }
  const node = slice.store.readNow(listServers)[0] as NodeRecord;
  const instances = slice.store.readNow((view) => listInstances(view, 'default'));
  const blockedFor = async (asker: Asker): Promise<string[]> => {
    const obstacles = await slice.get(TargetObstacles).on(node, instances, asker);
    return instances.flatMap(({ id, name }) => (id in obstacles ? name : [])).sort();
  };
  expect(await blockedFor('status')).toEqual(['absent', 'created', 'excluded', 'optional']);
  expect(await blockedFor('healing')).toEqual(await blockedFor('status'));
  expect(await blockedFor('user')).toEqual(['created', 'excluded', 'optional']);
  expect(await blockedFor('tenant')).toEqual([]);
});

test('a failover by hand is blocked by a missing directory in the allowed paths, and looks behind no link there', async () => {
  const allowed = join(slice.dir, 'allowed');
  mkdirSync(join(allowed, 'present'), { recursive: true });
  symlinkSync(slice.dir, join(allowed, 'link'));
  const config = { restricted: 'true', 'restricted.devices.disk': 'allow', 'restricted.devices.disk.paths': allowed };
  await slice.ok('POST', '/1.0/projects', { name: 'tenant', config });
  const root = { type: 'disk', path: '/', pool: 'pool' };
  for (const path of ['present', 'missing', 'link/allowed', 'link/missing']) {
    const data = { type: 'disk', path: '/data', source: join(allowed, path), 'source.create': 'true' };
    const post = { name: path.replace('/', '-'), source: { type: 'none' }, devices: { root, data } };
    expect(await slice.outcome(await slice.ask('POST', '/1.0/instances?project=tenant', post))).toBe('');
  }
  const instances = slice.store.readNow((view) => listInstances(view, 'tenant'));
  const obstacles = await slice.get(TargetObstacles).on(slice.store.readNow(listServers)[0] as NodeRecord, instances, 'user');
  expect(Object.values(obstacles)).toEqual([expect.stringContaining(`It lacks "${allowed}/missing"`)]);
});
