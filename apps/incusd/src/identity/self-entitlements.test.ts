import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { AuthEntitlements } from '@incus/api/access/auth-login.js';
import { AccessWorld, CALLERS, type CallerName } from '../../../../test/fixtures/access-world.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
let world: AccessWorld;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  world = await AccessWorld.make(slice);
  world.openFga.tuples.push({ user: 'user:openfga-viewer@example.org', relation: 'can_access_console', object: 'instance:ours/c' });
});
afterAll(async () => {
  await world.close();
  await slice.dispose();
});

async function entitlements(caller: CallerName, query = 'project=ours'): Promise<AuthEntitlements> {
  // The server closes the connections of a client whose rights have changed.
  world.client(caller).agent.destroy();
  const { body } = await world.ask(caller, { method: 'GET', path: `/1.0/x-auth/self/entitlements?${query}` });
  return (JSON.parse(body) as { readonly metadata: AuthEntitlements }).metadata;
}

/** A request that needs each entitlement. The project `ours` inherits its networks. */
const REQUESTS = {
  'server can_edit': 'PATCH /1.0',
  'server can_view_sensitive': 'GET /1.0/warnings',
  'storage_pool can_view': 'GET /1.0/storage-pools/{pool}',
  'project can_edit': 'PATCH /1.0/projects/ours',
  'project can_create_instances': 'POST /1.0/instances',
  'project can_create_networks': 'POST /1.0/networks',
  'project can_create_profiles': 'POST /1.0/profiles',
  'instance can_view': 'GET /1.0/instances/{instance}',
  'instance can_exec': 'POST /1.0/instances/{instance}/exec',
  'instance can_update_state': 'PUT /1.0/instances/{instance}/state',
  'image can_edit': 'PATCH /1.0/images/{image}',
  'network can_view': 'GET /1.0/networks/{network}',
  'network can_edit': 'PATCH /1.0/networks/{network}',
  'profile can_edit': 'PATCH /1.0/profiles/{profile}',
  'storage_volume can_manage_snapshots': 'POST /1.0/storage-pools/{pool}/volumes/custom/{volume}/snapshots',
};

async function expectAsRequests(caller: CallerName): Promise<void> {
  const listed = await entitlements(caller);
  for (const [right, request] of Object.entries(REQUESTS)) {
    const [type = '', entitlement = '', method = '', path = ''] = `${right} ${request}`.split(' ');
    const { status } = await world.ask(caller, { method, path: await world.path(path), body: method === 'GET' ? undefined : '[]' });
    expect([right, listed[type]?.includes(entitlement)]).toEqual([right, status !== 403]);
  }
}

test.each(CALLERS.filter((caller) => !['anonymous', 'stranger', 'metrics'].includes(caller)))(
  'the entitlements of "%s" are what its requests are allowed',
  expectAsRequests,
);

test('inherited objects can be viewed, and need a role in the default project to be changed', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'thin', config: { 'features.profiles': 'false', 'features.images': 'false' } });
  const grant = (...projects: string[]): Promise<never> =>
    slice.ok('PATCH', '/1.0/x-auth/groups/manager?x-allow-root=true', {
      roles: projects.map((name) => ({ role: 'operator', type: 'project', name })),
    });
  await grant('thin');
  const inheriting = await entitlements('manager', 'project=thin');
  expect(inheriting).toMatchObject({ profile: ['can_view'], image: ['can_view'], network: ['can_view'] });
  expect(inheriting['project']).not.toContain('can_create_profiles');
  expect(await entitlements('manager', '')).toMatchObject({ profile: ['can_view'], instance: [], project: [] });
  await grant('thin', 'default');
  expect(await entitlements('manager', 'project=thin')).toMatchObject({ profile: ['can_view', 'can_edit'] });
});

test('a role on one object shows only when that object is named', async () => {
  const roles = [{ role: 'viewer', type: 'instance', project: 'ours', name: 'c' }];
  await slice.ok('PATCH', '/1.0/x-auth/groups/user', { roles });
  expect(await entitlements('user')).toMatchObject({ instance: [] });
  expect(await entitlements('user', 'project=ours&object=instance/c')).toMatchObject({ instance: ['can_view'], profile: [] });
  expect(await entitlements('openfga-viewer', 'project=ours&object=instance/c')).toMatchObject({
    instance: ['can_view', 'can_access_console'],
  });
  expect(await entitlements('viewer', 'object=project/ours')).toMatchObject({ project: ['can_view'] });
  expect((await slice.ask('GET', '/1.0/x-auth/self/entitlements?object=thing/x')).error).toContain('Invalid object type');
});

test('a scriptlet takes entitlements away', async () => {
  const scriptlet = 'def authorize(details, object, entitlement):\n  return entitlement != "can_exec" and object != "profile:ours/c"';
  await slice.ok('PATCH', '/1.0', { config: { 'authorization.scriptlet': scriptlet } });
  await expectAsRequests('full');
  expect(await entitlements('full')).toMatchObject({ profile: [], instance: expect.not.arrayContaining(['can_exec']) });
  expect(await entitlements('full', 'project=ours&object=profile/default')).toMatchObject({ profile: ['can_view', 'can_edit'] });
});
