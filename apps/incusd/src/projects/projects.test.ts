import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Profile } from '@incus/api/projects/profile.js';
import type { Project, ProjectState } from '@incus/api/projects/project.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
});
afterAll(() => slice.dispose());

const get = async (name: string): Promise<Project> => slice.ok('GET', `/1.0/projects/${name}`);
const create = (name: string, config: Readonly<Record<string, string>> = {}): Promise<never> =>
  slice.ok('POST', '/1.0/projects', { name, config });

describe('a new project', () => {
  test('has the features of the contract and a default profile of its own', async () => {
    const answer = await slice.ask('POST', '/1.0/projects', { name: 'fresh', description: 'd' });
    expect([answer.status, answer.headers.location, answer.metadata]).toEqual([201, '/1.0/projects/fresh', null]);
    expect(await get('fresh')).toEqual({
      name: 'fresh',
      description: 'd',
      config: {
        'features.images': 'true',
        'features.profiles': 'true',
        'features.storage.buckets': 'true',
        'features.storage.volumes': 'true',
      },
      used_by: ['/1.0/profiles/default?project=fresh'],
    });
    const profiles: Profile[] = await slice.ok('GET', '/1.0/profiles?project=fresh&recursion=1');
    expect(profiles.map(({ name, project, description }) => [name, project, description])).toEqual([
      ['default', 'fresh', 'Default Incus profile for project fresh'],
    ]);
    expect(slice.actions()).toContain('project-created /1.0/projects/fresh');
  });

  test('without profiles of its own uses those of the default project', async () => {
    await create('guest', { 'features.profiles': 'false' });
    expect((await get('guest')).used_by).toEqual([]);
    const made = await slice.ask('POST', '/1.0/profiles?project=guest', { name: 'shared' });
    expect(made.headers.location).toBe('/1.0/profiles/shared');
    const profile: Profile = await slice.ok('GET', '/1.0/profiles/shared');
    expect(profile.project).toBe('default');
    await slice.ok('DELETE', '/1.0/profiles/shared?project=guest');
    expect((await slice.ask('GET', '/1.0/profiles/shared')).status).toBe(404);
  });

  test.each([
    ['', 'No name provided'],
    ['a b', 'Project names may not contain spaces'],
    ['a_b', 'Project names may not contain underscores'],
    ['*', 'Reserved project name'],
    ['..', 'Invalid project name ".."'],
  ])('is refused the name "%s"', async (name, error) => {
    const answer = await slice.ask('POST', '/1.0/projects', { name });
    expect([answer.status, answer.error]).toEqual([400, error]);
  });

  test.each([
    [{ foo: 'x' }, 400, 'Invalid project configuration key "foo"'],
    [{ 'features.images': 'maybe' }, 400, 'Invalid project configuration key "features.images" value: Invalid value for a boolean "maybe"'],
    [{ 'limits.disk.pool.nowhere': '1GiB' }, 400, 'Invalid project configuration key "limits.disk.pool.nowhere"'],
    [{ 'limits.memory': '10%' }, 400, 'Invalid project configuration key "limits.memory" value: Invalid value: 10%'],
    [{ 'limits.instances': '-1' }, 400, expect.stringContaining('"limits.instances"')],
    [{ 'restricted.devices.nic': 'maybe' }, 400, expect.stringContaining('"restricted.devices.nic"')],
    [{ restricted: 'true', 'features.profiles': 'false' }, 400, 'Projects without their own profiles cannot be restricted'],
  ])('is refused %j', async (config, status, error) => {
    const answer = await slice.ask('POST', '/1.0/projects', { name: 'refused', config });
    expect([answer.status, answer.error]).toEqual([status, error]);
    expect((await slice.ask('GET', '/1.0/projects/refused')).status).toBe(404);
  });

  test('takes a name only once', async () => {
    await create('once');
    expect((await slice.ask('POST', '/1.0/projects', { name: 'once' })).status).toBe(409);
  });
});

describe('features', () => {
  test('of the default project stay', async () => {
    const answer = await slice.ask('PATCH', '/1.0/projects/default', { config: { 'features.images': 'false' } });
    expect([answer.status, answer.error]).toEqual([400, "You can't change the features of the default project"]);
  });

  test('bring and take the default profile', async () => {
    await create('turning');
    await slice.ok('PATCH', '/1.0/projects/turning', { config: { 'features.profiles': 'false' } });
    expect((await get('turning')).used_by).toEqual([]);
    await slice.ok('PATCH', '/1.0/projects/turning', { config: { 'features.profiles': 'true' } });
    expect((await get('turning')).used_by).toEqual(['/1.0/profiles/default?project=turning']);
  });

  test('stay as they are while the project holds something', async () => {
    await create('held', { 'features.networks': 'false' });
    await slice.ok('POST', '/1.0/profiles?project=held', { name: 'p' });
    const off = await slice.ask('PATCH', '/1.0/projects/held', { config: { 'features.images': 'false' } });
    expect(off.error).toBe('Project feature "features.images" cannot be disabled on non-empty projects');
    const on = await slice.ask('PATCH', '/1.0/projects/held', { config: { 'features.networks': 'true' } });
    expect(on.error).toBe('Project feature "features.networks" cannot be enabled on non-empty projects');
    await slice.ok('PATCH', '/1.0/projects/held', { config: { 'features.networks.zones': 'true', 'user.note': 'kept' } });
    expect((await get('held')).config).toMatchObject({ 'features.networks.zones': 'true', 'user.note': 'kept' });
  });
});

describe('changes', () => {
  test('are refused when somebody else was faster', async () => {
    await create('contested');
    const { headers } = await slice.ask('GET', '/1.0/projects/contested');
    await slice.ok('PATCH', '/1.0/projects/contested', { description: 'first' });
    const late = await slice.ask(
      'PUT',
      '/1.0/projects/contested',
      { description: 'second', config: {} },
      { 'if-match': headers.etag ?? '' },
    );
    expect(late.status).toBe(412);
    expect((await get('contested')).description).toBe('first');
  });

  test('a rename is an operation and only for empty projects', async () => {
    await create('before');
    expect(await slice.outcome(await slice.ask('POST', '/1.0/projects/before', { name: 'after' }))).toBe('');
    expect((await get('after')).used_by).toEqual(['/1.0/profiles/default?project=after']);
    await slice.ok('POST', '/1.0/profiles?project=after', { name: 'p' });
    expect(await slice.outcome(await slice.ask('POST', '/1.0/projects/after', { name: 'before' }))).toBe(
      'Only empty projects can be renamed',
    );
    expect(await slice.outcome(await slice.ask('POST', '/1.0/projects/after', { name: 'default' }))).toBe(
      'A project named "default" already exists',
    );
  });

  test('everything in a project goes with it when that is asked for, protected or running', async () => {
    await create('doomed');
    await slice.ok('POST', '/1.0/storage-pools', { name: 'grave', driver: 'dir' });
    await slice.ok('POST', '/1.0/profiles?project=doomed', { name: 'p' });
    const devices = { root: { type: 'disk', path: '/', pool: 'grave' }, data: { type: 'disk', path: '/d', pool: 'grave', source: 'v' } };
    await slice.ok('POST', '/1.0/storage-pools/grave/volumes?project=doomed', { name: 'v', type: 'custom' });
    await slice.ok('PUT', '/1.0/profiles/default?project=doomed', { devices });
    const post = { name: 'c1', source: { type: 'none' }, profiles: ['default', 'p'], config: { 'security.protection.delete': 'true' } };
    expect(await slice.outcome(await slice.ask('POST', '/1.0/instances?project=doomed', post))).toBe('');
    const start = await slice.ask('PUT', '/1.0/instances/c1/state?project=doomed', { action: 'start' });
    expect(await slice.outcome(start)).toBe('');
    expect((await slice.ask('DELETE', '/1.0/projects/doomed')).error).toBe('Only empty projects can be removed.');
    await slice.ok('DELETE', '/1.0/projects/doomed?force=1');
    expect((await slice.ask('GET', '/1.0/projects/doomed')).status).toBe(404);
    await slice.ok('DELETE', '/1.0/storage-pools/grave');
  });

  test('a project that holds something is not deleted, unless it is only profiles and that is asked for', async () => {
    await create('full');
    await slice.ok('POST', '/1.0/profiles?project=full', { name: 'p' });
    expect((await slice.ask('DELETE', '/1.0/projects/full')).error).toBe('Only empty projects can be removed.');
    await slice.ok('DELETE', '/1.0/projects/full?force=1');
    expect((await slice.ask('GET', '/1.0/projects/full')).status).toBe(404);
    expect((await slice.ask('DELETE', '/1.0/projects/default')).status).toBe(403);
  });
});

test('the state counts what is in the project', async () => {
  await create('counted');
  await slice.ok('POST', '/1.0/storage-pools', { name: 'counting', driver: 'dir' });
  await slice.ok('POST', '/1.0/storage-pools/counting/volumes?project=counted', { name: 'v', type: 'custom', config: { size: '1GiB' } });
  const state: ProjectState = await slice.ok('GET', '/1.0/projects/counted/state');
  expect(state.resources['disk']).toEqual({ Limit: -1, Usage: 1024 ** 3 });
  expect(Object.keys(state.resources).sort()).toEqual([
    'containers',
    'cpu',
    'disk',
    'instances',
    'memory',
    'networks',
    'processes',
    'virtual-machines',
  ]);
  expect((await get('counted')).used_by).toContain('/1.0/storage-pools/counting/volumes/custom/v?project=counted');
});
