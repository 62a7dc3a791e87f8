import { Agent } from 'node:https';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DISK_LIST } from '@incus/drivers/image/foreign/further-disks.js';
import { DaemonSlice, type TlsClient } from '../../../../../test/fixtures/daemon-slice.js';
import { archive, METADATA, sha256 } from '../../../../../test/fixtures/images-slice.js';
import { RoleHolder } from '../../../../../test/fixtures/role-holder.js';
import { until } from '../../../../../test/fixtures/until.js';
import { type EventHub, EventHubOf } from '../events/event-hub.js';

const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';
const IMAGE = archive({ 'metadata.yaml': METADATA, 'rootfs/etc/motd': 'private' });
const BINARY = { 'content-type': 'application/octet-stream' };
const EMPTY = { source: { type: 'none' }, devices: { root: { type: 'disk', path: '/', pool: 'pool' } } };
const NOT_DEFAULT = 'User does not have permission for project "default"';

let slice: DaemonSlice;
const done = async (...request: Parameters<DaemonSlice['ask']>): Promise<void> =>
  expect(await slice.outcome(await slice.ask(...request))).toBe('');
const tenantOf = (name: string, ...projects: string[]): Promise<RoleHolder> =>
  RoleHolder.trusted(slice, name, { restricted: true, projects });

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.listen();
  await slice.addPool();
  const inheriting = { 'features.images': 'false', 'features.profiles': 'false', 'features.storage.volumes': 'false' };
  for (const name of ['inherits', 'neighbor']) await slice.ok('POST', '/1.0/projects', { name, config: inheriting });
  await slice.ok('POST', '/1.0/projects', { name: 'own' });
  await done('POST', '/1.0/images', IMAGE, BINARY);
  for (const project of ['default', 'own']) {
    await done('POST', `/1.0/instances?project=${project}`, { name: 'same', ...EMPTY });
    await slice.ok('POST', `${VOLUMES}?project=${project}`, { name: 'same' });
    for (const path of ['/1.0/instances', VOLUMES]) await done('POST', `${path}/same/backups?project=${project}`, { name: 'backup' });
  }
});
afterAll(() => slice.dispose());

test('a tenant creates nothing in the default project through a project that inherits from it', async () => {
  const tenant = await tenantOf('creates', 'inherits');
  await done('POST', '/1.0/instances?project=inherits', { name: 'mine', ...EMPTY });
  const named = ['profiles', 'networks', 'network-acls', 'network-address-sets', 'network-zones', 'images/aliases'];
  for (const path of [...named.map((collection) => `/1.0/${collection}`), VOLUMES])
    expect(await tenant.errorOf('POST', `${path}?project=inherits`, { name: 'new' })).toBe(NOT_DEFAULT);
  for (const path of ['/1.0/images', VOLUMES])
    expect(await tenant.errorOf('POST', `${path}?project=inherits`, IMAGE, BINARY)).toBe(NOT_DEFAULT);
  expect(await tenant.errorOf('POST', '/1.0/images?project=inherits', { source: { type: 'instance', name: 'mine' } })).toBe(NOT_DEFAULT);
});

test('the additional disks of an OVA become no volumes of the default project for a tenant that inherits them', async () => {
  const config = { 'features.images': 'true', 'features.storage.volumes': 'false' };
  await slice.ok('POST', '/1.0/projects', { name: 'imports', config });
  const tenant = await tenantOf('imports', 'imports');
  // What the import of an OVA with an empty second disk stores.
  const metadata = archive({ [DISK_LIST]: '[1048576]', 'metadata.yaml': METADATA }).toString('latin1');
  const part = (name: string, content: string): string =>
    `--part\r\nContent-Disposition: form-data; name="${name}"; filename="${name}"\r\n\r\n${content}\r\n`;
  const body = Buffer.from(`${part('metadata', metadata)}${part('rootfs.img', 'disk')}--part--\r\n`, 'latin1');
  const headers = { 'content-type': 'multipart/form-data; boundary=part', 'x-incus-aliases': 'alias=ova' };
  expect(await tenant.errorOf('POST', '/1.0/images?project=imports', body, headers)).toBe('');
  const post = { ...EMPTY, name: 'vm', type: 'virtual-machine', source: { type: 'image', alias: 'ova' } };
  const before = await slice.ok<string[]>('GET', VOLUMES);
  expect(await tenant.errorOf('POST', '/1.0/instances?project=imports', post)).toContain(`disk 2 of the image: ${NOT_DEFAULT}`);
  expect([await slice.ok('GET', VOLUMES), await slice.ok('GET', '/1.0/instances?project=imports')]).toEqual([before, []]);
  await done('POST', '/1.0/instances?project=imports', post);
  expect(await slice.ok('GET', VOLUMES)).toContain(`${VOLUMES}/vm-disk2`);
});

test('a list of all projects shows a tenant only the networks that one of its projects may use', async () => {
  for (const name of ['offered', 'hidden'])
    await slice.ok('POST', '/1.0/networks', { name, config: { 'ipv4.address': 'none', 'ipv6.address': 'none' } });
  await slice.ok('POST', '/1.0/projects', { name: 'narrow', config: { restricted: 'true', 'restricted.networks.access': 'offered' } });
  const tenant = await tenantOf('lists', 'narrow');
  for (const query of ['project=narrow', 'all-projects=true'])
    expect((await tenant.ask('GET', `/1.0/networks?recursion=1&${query}`)).metadata).toMatchObject([{ name: 'offered' }]);
});

test('a tenant moves no volume into the default project through a project that inherits from it', async () => {
  const tenant = await tenantOf('moves', 'own', 'inherits');
  expect(await tenant.errorOf('POST', `${VOLUMES}?project=own`, { name: 'moved' })).toBe('');
  expect(await tenant.errorOf('POST', `${VOLUMES}/moved?project=own`, { name: 'moved', pool: 'pool', project: 'inherits' })).toBe(
    'Target project does not have features.storage.volumes enabled',
  );
  expect((await slice.ask('GET', `${VOLUMES}/moved`)).status).toBe(404);
});

test('a tenant reads objects of the default project only if one of its projects inherits them, and not through a foreign project', async () => {
  const [heir, other] = [await tenantOf('heir', 'inherits'), await tenantOf('other', 'own')];
  for (const path of ['/1.0/profiles/default', `/1.0/images/${sha256(IMAGE)}`, `${VOLUMES}/same`]) {
    const answers = [await heir.ask('GET', path), await heir.ask('GET', `${path}?project=neighbor`), await other.ask('GET', path)];
    expect([path, ...answers.map(({ status }) => status)]).toEqual([path, 200, 403, 403]);
  }
  const source = { type: 'copy', project: 'default', pool: 'pool', name: 'same' };
  expect(await other.errorOf('POST', `${VOLUMES}?project=own`, { name: 'copy', source })).toBe(NOT_DEFAULT);
});

test('renaming or deleting a backup leaves the backup of the same name in another project', async () => {
  for (const path of ['/1.0/instances/same/backups', `${VOLUMES}/same/backups`]) {
    await done('POST', `${path}/backup?project=own`, { name: 'renamed' });
    await done('POST', `${path}?project=own`, { name: 'backup' });
    await done('DELETE', `${path}/backup?project=own`);
    expect(await slice.ok('GET', path)).toEqual([`${path}/backup`]);
  }
});

test('only administrators get ACL log events', async () => {
  const admin = await (await RoleHolder.trusted(slice, 'admin')).listen('');
  const limited = [await tenantOf('listens', 'default'), await RoleHolder.withRoles(slice, 'manager', { role: 'manager', type: 'server' })];
  const others = await Promise.all(limited.map((caller) => caller.listen('')));
  slice.get<EventHub>(EventHubOf.token as never).publish('network-acl', '', { message: 'dropped' });
  await slice.ok('POST', '/1.0/profiles', { name: 'afterwards' });
  const listeners = [admin, ...others];
  await until(() => listeners.every(({ events }) => JSON.stringify(events).includes('afterwards')), 5000, 'the next event');
  expect(listeners.map(({ events }) => events.some(({ type }) => type === 'network-acl'))).toEqual([true, false, false]);
  for (const { socket } of listeners) socket.close();
});

test('a viewer of the server changes nothing, and reads no files, consoles, backups or audit records', async () => {
  const viewer = await RoleHolder.withRoles(slice, 'viewer', { role: 'viewer', type: 'server' });
  const instance = '/1.0/instances/same';
  expect((await viewer.ask('GET', instance)).status).toBe(200);
  const objects = ['/1.0', '/1.0/projects/own', '/1.0/storage-pools/pool', '/1.0/profiles/default', instance, `${VOLUMES}/same`];
  const collections = ['/1.0/projects', '/1.0/storage-pools', '/1.0/networks', '/1.0/instances', '/1.0/x-auth/groups', `${instance}/exec`];
  const contents = [instance, `${VOLUMES}/same`].flatMap((path) => [`${path}/files?path=/`, `${path}/backups/backup/export`]);
  const requests = [
    ...objects.flatMap((path) => [['PATCH', path] as const, ['PUT', path] as const]),
    ...collections.map((path) => ['POST', path] as const),
    ...[...contents, `${instance}/console`, '/1.0/x-audit'].map((path) => ['GET', path] as const),
    ['DELETE', instance] as const,
  ];
  for (const [method, path] of requests) expect([method, path, (await viewer.ask(method, path)).status]).toEqual([method, path, 403]);
});

test('only the first certificate of a chain identifies the client', async () => {
  const [admin, tenant] = [await RoleHolder.trusted(slice, 'chained'), await tenantOf('chains', 'own')];
  const seenAs = async ({ certificate }: TlsClient): Promise<unknown[]> => {
    const cert = `${certificate.certificate}\n${admin.client.certificate.certificate}`;
    const client = { certificate, agent: new Agent({ cert, key: certificate.key, rejectUnauthorized: false }) };
    const { auth } = (await slice.askTls(client, 'GET', '/1.0')).metadata;
    return [auth, (await slice.askTls(client, 'GET', '/1.0/instances/same')).status];
  };
  expect(await seenAs(await slice.client('stranger'))).toEqual(['untrusted', 403]);
  expect(await seenAs(tenant.client)).toEqual(['trusted', 403]);
  expect(await seenAs(admin.client)).toEqual(['trusted', 200]);
});
