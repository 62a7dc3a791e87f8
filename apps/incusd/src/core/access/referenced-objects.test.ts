import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import { forkMark } from '@incus/db/repositories/storage/fork-copies.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { archive, METADATA, sha256 } from '../../../../../test/fixtures/images-slice.js';
import { RoleHolder } from '../../../../../test/fixtures/role-holder.js';

const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';
const NONE = { type: 'none' };
const disk = (source: string, more = {}) => ({ type: 'disk', pool: 'pool', source, path: `/${source}`, ...more });
const takesVolume = (name: string): string => `This needs the role "operator" on storage volume "pool/custom/${name}" in project "default"`;

let slice: DaemonSlice;
let address: string;
const done = async (...request: Parameters<DaemonSlice['ask']>): Promise<void> =>
  expect(await slice.outcome(await slice.ask(...request))).toBe('');
/** A new instance in the default project, and a client that is its operator. */
async function operatorOf(name: string, devices = {}, ...more: readonly object[]): Promise<RoleHolder> {
  await done('POST', '/1.0/instances', { name, source: NONE, devices });
  return RoleHolder.withRoles(slice, name, { role: 'operator', type: 'instance', name }, ...more);
}

beforeAll(async () => {
  slice = await DaemonSlice.start();
  address = await slice.listen();
  await slice.addPool();
  for (const name of ['private', 'granted']) await slice.ok('POST', VOLUMES, { name });
  await slice.ok('POST', '/1.0/profiles', { name: 'with-volume', devices: { data: disk('private') } });
  await slice.ok('POST', '/1.0/projects', { name: 'own', config: { 'features.profiles': 'false' } });
  await slice.ok('POST', '/1.0/projects', {
    name: 'shared',
    config: { 'features.profiles': 'false', 'features.storage.volumes': 'false' },
  });
  await done('POST', '/1.0/instances', { name: 'source', source: NONE });
  await done('POST', '/1.0/instances/source/snapshots', { name: 'snap' });
  await done('POST', `${VOLUMES}/private/snapshots`, { name: 'snap' });
});
afterAll(() => slice.dispose());

test('the operator of an instance attaches only volumes on which it is operator', async () => {
  const roles = [
    { role: 'operator', type: 'storage_volume', name: 'pool/granted' },
    { role: 'viewer', type: 'project', name: 'default' },
  ];
  const operator = await operatorOf('attach', {}, ...roles);
  const path = '/1.0/instances/attach';
  const current = await slice.ok<Instance>('GET', path);
  for (const [method, body] of [
    ['PATCH', { devices: { data: disk('private') } }],
    ['PATCH', { devices: { data: disk('private/directory', { readonly: 'true' }) } }],
    ['PATCH', { profiles: ['default', 'with-volume'] }],
    ['PUT', { ...current, devices: { data: disk('private') } }],
    ['POST', { migration: true, pool: 'pool', Devices: { data: disk('private') } }],
  ] as const)
    expect(await operator.errorOf(method, path, body)).toBe(takesVolume('private'));
  expect(await operator.errorOf('PATCH', path, { devices: { data: disk('granted') } })).toBe('');
});

test('sharing the network of a different instance takes the right to run commands in it', async () => {
  const operator = await operatorOf('sharing', {}, { role: 'viewer', type: 'project', name: 'default' });
  await slice.ok('POST', '/1.0/profiles', { name: 'shares', config: { 'oci.network': 'instance:source' } });
  for (const body of [{ config: { 'oci.network': 'instance:source' } }, { profiles: ['default', 'shares'] }])
    expect(await operator.errorOf('PATCH', '/1.0/instances/sharing', body)).toMatch(/^This needs the role .* on instance "source"/);
});

test('an attached volume stays usable, but neither becomes writable nor comes back with a snapshot', async () => {
  const operator = await operatorOf('kept', { data: disk('private', { readonly: 'true' }) });
  const path = '/1.0/instances/kept';
  expect(await operator.errorOf('PATCH', path, { config: { 'user.a': '1' } })).toBe('');
  expect(await operator.errorOf('PATCH', path, { devices: { data: disk('private') } })).toBe(takesVolume('private'));
  expect(await operator.errorOf('POST', `${path}/snapshots`, { name: 'attached' })).toBe('');
  await done('PUT', path, { ...(await slice.ok<Instance>('GET', path)), devices: {} });
  expect(await operator.errorOf('PUT', path, { restore: 'attached' })).toBe(takesVolume('private'));
});

test('an instance cannot claim the volume of a fork without the right to edit it', async () => {
  const uuid = randomUUID();
  await slice.ok('POST', VOLUMES, { name: 'forked', config: forkMark(uuid, { pool: 'pool', name: 'forked' }) });
  const [path, devices, config] = ['/1.0/instances/claims', { data: disk('forked') }, { 'volatile.uuid': uuid }];
  const operator = await operatorOf('claims', devices);
  expect(await operator.errorOf('PATCH', path, { config: { 'user.a': '1' } })).toBe('');
  expect(await operator.errorOf('PATCH', path, { config })).toBe(takesVolume('forked'));

  await slice.ok('POST', '/1.0/profiles', { name: 'lends', devices });
  await done('PUT', path, { ...(await slice.ok<Instance>('GET', path)), devices: {}, profiles: ['default', 'lends'] });
  expect(await operator.errorOf('PATCH', path, { config })).toBe('');
  expect(await operator.errorOf('PATCH', path, { devices })).toBe(takesVolume('forked'));
  await done('DELETE', path);
  expect((await slice.ask('GET', `${VOLUMES}/forked`)).status).toBe(200);
});

test('a dependent volume takes the right to edit it, and a new one the right to create volumes', async () => {
  await slice.ok('POST', VOLUMES, { name: 'lent' });
  const [path, devices] = ['/1.0/instances/depends', { data: disk('lent', { dependent: 'true' }) }];
  const operator = await operatorOf('depends', { data: disk('lent') });
  expect(await operator.errorOf('PATCH', path, { devices })).toBe(takesVolume('lent'));
  const roles = [
    { role: 'operator', type: 'instance', name: 'depends' },
    { role: 'operator', type: 'storage_volume', name: 'pool/lent' },
  ] as const;
  expect(await (await RoleHolder.withRoles(slice, 'editor', ...roles)).errorOf('PATCH', path, { devices })).toBe('');

  // The project "shared" has the volumes of "default", where its operator may create none.
  const copier = await RoleHolder.withRoles(slice, 'copier', ...roles, { role: 'operator', type: 'project', name: 'shared' });
  const copy = {
    name: 'copied-dependent',
    devices: { data: { ...devices.data, source: 'new' } },
    source: { type: 'copy', source: 'depends', project: 'default' },
  };
  expect(await copier.errorOf('POST', '/1.0/instances?project=shared', copy)).toBe(takesVolume('new'));
  expect((await slice.ask('GET', `${VOLUMES}/new`)).status).toBe(404);
  await done('POST', '/1.0/instances?project=shared', copy);
  expect((await slice.ask('GET', `${VOLUMES}/new`)).status).toBe(200);
});

test('the operator of a profile attaches no volume without a role', async () => {
  await slice.ok('POST', '/1.0/profiles', { name: 'mine' });
  const operator = await RoleHolder.withRoles(slice, 'profile', { role: 'operator', type: 'profile', name: 'mine' });
  expect(await operator.errorOf('PATCH', '/1.0/profiles/mine', { devices: { data: disk('private') } })).toBe(takesVolume('private'));
  expect(await operator.errorOf('PATCH', '/1.0/profiles/mine', { description: 'changed' })).toBe('');
});

test('a project that uses the volumes of the default project gets them only by a profile', async () => {
  const tenant = await RoleHolder.trusted(slice, 'tenant', { restricted: true, projects: ['shared'] });
  const create = (name: string, more: object): Promise<string> =>
    tenant.errorOf('POST', '/1.0/instances?project=shared', { name, source: NONE, ...more });
  const devices = { data: disk('private') };
  const refusal = 'User does not have permission for project "default"';
  expect(await create('first', { profiles: ['default', 'with-volume'] })).toBe('');
  expect(await create('new', { devices })).toBe(refusal);
  expect(await create('copy', { devices, source: { type: 'copy', source: 'first' } })).toBe(refusal);
  expect(await create('migrated', { devices, source: { type: 'migration', mode: 'push' } })).toBe(refusal);
  await done('POST', '/1.0/instances', { name: 'exported', source: NONE, devices });
  await done('POST', '/1.0/instances/exported/backups', { name: 'backup' });
  const backup = readFileSync(join(slice.dir, 'backups/instances/exported/backup'));
  expect(await tenant.errorOf('POST', '/1.0/instances?project=shared', backup, { 'content-type': 'application/octet-stream' })).toContain(
    refusal,
  );
});

test('the operator of an instance uses no profile, network, ACL or image that it cannot see', async () => {
  await slice.ok('POST', '/1.0/networks', { name: 'net0', config: { 'ipv4.address': '10.9.6.1/24', 'ipv6.address': 'none' } });
  await slice.ok('POST', '/1.0/network-acls', { name: 'open' });
  await slice.ok('POST', '/1.0/profiles', { name: 'other' });
  const image = archive({ 'metadata.yaml': METADATA, 'rootfs/etc/motd': 'private' });
  await done('POST', '/1.0/images', image, { 'content-type': 'application/octet-stream' });
  const operator = await operatorOf('names');
  const change = (body: object): Promise<string> => operator.errorOf('PATCH', '/1.0/instances/names', body);
  expect(await change({ profiles: ['default', 'other'] })).toContain('"viewer" on profile "other"');
  expect(await change({ devices: { eth0: { type: 'nic', network: 'net0' } } })).toContain('"viewer" on network "net0"');
  expect(await change({ devices: { eth0: { type: 'nic', nictype: 'bridged', parent: 'net0' } } })).toContain('"viewer" on network "net0"');
  await slice.ok('PATCH', '/1.0/instances/names', { devices: { eth0: { type: 'nic', network: 'net0' } } });
  expect(await change({ devices: { eth0: { type: 'nic', network: 'net0', 'security.acls': 'open' } } })).toContain('network acl "open"');
  const source = { type: 'image', fingerprint: sha256(image) };
  expect(await operator.errorOf('POST', '/1.0/instances/names/rebuild', { source })).toContain('"viewer" on image');
  // The daemon itself serves as the remote that offers this fingerprint.
  const { metadata } = await slice.ok<{ readonly metadata: object }>('POST', `/1.0/images/${sha256(image)}/secret`);
  const remote = { ...source, ...metadata, server: `https://${address}`, certificate: slice.file('server.crt'), protocol: 'incus' };
  expect(await operator.errorOf('POST', '/1.0/instances/names/rebuild', { source: remote })).toContain('"viewer" on image');
  const ofNetwork = await RoleHolder.withRoles(slice, 'network', { role: 'operator', type: 'network', name: 'net0' });
  expect(await ofNetwork.errorOf('PATCH', '/1.0/networks/net0', { config: { 'security.acls': 'open' } })).toContain('network acl "open"');
});

test('a copy takes the right to read the files of its source', async () => {
  const own = { role: 'operator', type: 'project', name: 'own' };
  const viewer = await RoleHolder.withRoles(slice, 'viewer', own, { role: 'viewer', type: 'server' });
  const user = await RoleHolder.withRoles(slice, 'user', own, { role: 'user', type: 'instance', name: 'source' });
  const copy = (by: RoleHolder, source: string): Promise<string> =>
    by.errorOf('POST', '/1.0/instances?project=own', { name: 'copy', source: { type: 'copy', project: 'default', source } });
  for (const source of ['source', 'source/snap'])
    expect(await copy(viewer, source)).toBe('This needs the role "user" on instance "source" in project "default"');
  expect(await copy(user, 'source')).toBe('');
  for (const name of ['private', 'private/snap']) {
    const source = { type: 'copy', project: 'default', pool: 'pool', name };
    expect(await viewer.errorOf('POST', `${VOLUMES}?project=own`, { name: 'copy', source })).toBe(takesVolume('private'));
  }
});

test('scheduled drills and wider backups take the rights of their work, but keeping or ending them does not', async () => {
  await slice.ok('POST', '/1.0/profiles', { name: 'backed-up' });
  const operator = await operatorOf(
    'scheduled',
    { data: disk('private') },
    { role: 'operator', type: 'storage_volume', name: 'pool/granted' },
    { role: 'operator', type: 'profile', name: 'backed-up' },
  );
  const path = '/1.0/instances/scheduled';
  const set = (config: object, at = path): Promise<string> => operator.errorOf('PATCH', at, { config });
  const takesProject = '"operator" on project "default"';
  expect(await set({ 'backups.drill.schedule': '@weekly' })).toContain(takesProject);
  expect(await set({ 'backups.volumes': 'stack' })).toContain(takesProject);
  expect(await set({ 'backups.volumes': 'attached' }, '/1.0/profiles/backed-up')).toContain(takesProject);
  expect(await set({ 'backups.volumes': 'attached' })).toBe(takesVolume('private'));
  await slice.ok('PATCH', path, { devices: { data: disk('granted') } });
  expect(await set({ 'backups.volumes': 'attached' })).toBe('');

  const config = { 'backups.drill.schedule': '@weekly', 'backups.volumes': 'stack' };
  await slice.ok('PATCH', path, { config, devices: { data: disk('private') } });
  expect(await set({ 'user.a': '1' })).toBe('');
  expect(await set({ 'backups.drill.schedule': '@never', 'backups.volumes': 'attached' })).toBe('');
});
