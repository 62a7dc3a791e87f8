import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { IncusClient } from '@incus/client/incus-client.js';
import { SeenObjects } from '@incus/client/seen-objects.js';
import { UnixTransport } from '@incus/client/unix-transport.js';
import { OBJECT_KINDS, type ObjectKind, type ObjectRef, rowIdsOf } from '@incus/db/repositories/core/object-ids.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';
const EMPTY = { source: { type: 'none' } };
const REPLACED = 'a different one has its name now';

let slice: DaemonSlice;
let transport: UnixTransport;
let other: IncusClient;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  transport = new UnixTransport(`${slice.dir}/unix.socket`);
  other = new IncusClient(transport);
  await change(other, 'POST', '/1.0/instances', { name: 'web', ...EMPTY });
  await change(other, 'POST', VOLUMES, { name: 'data' });
});
afterAll(() => {
  transport.close();
  return slice.dispose();
});

async function change(client: IncusClient, method: string, url: string, body?: object): Promise<void> {
  const { envelope, location } = await client.call(method, url, { body });
  if (envelope.type === 'async') expect((await other.get<{ err: string }>(`${location}/wait`)).value.err).toBe('');
}

async function lookAt(url: string): Promise<IncusClient> {
  const client = new IncusClient(transport, { seen: new SeenObjects(), isLooking: () => true });
  await client.get(url);
  return client;
}

async function replace(collection: string, name: string, body: object = {}): Promise<void> {
  await change(other, 'DELETE', `${collection}/${name}`);
  await change(other, 'POST', collection, { name, ...body });
}

test.each<[string, object]>([
  ['/1.0/instances', EMPTY],
  ['/1.0/instances/web/snapshots', {}],
  ['/1.0/instances/web/backups', {}],
  [VOLUMES, {}],
  [`${VOLUMES}/data/snapshots`, {}],
  [`${VOLUMES}/data/backups`, {}],
  ['/1.0/storage-pools', { driver: 'dir' }],
  ['/1.0/network-acls', {}],
  ['/1.0/profiles', {}],
  ['/1.0/projects', {}],
  ['/1.0/x-auth/groups', {}],
])('a deletion spares the namesake in %s', async (collection, body) => {
  const url = `${collection}/one`;
  await change(other, 'POST', collection, { name: 'one', ...body });
  const user = await lookAt(url);
  await replace(collection, 'one', body);
  await expect(change(user, 'DELETE', url)).rejects.toThrow(REPLACED);
  await change(await lookAt(url), 'DELETE', url);
});

test.each(['/1.0/instances/web', `${VOLUMES}/data`])('%s is restored only to the snapshot that was listed', async (url) => {
  await change(other, 'POST', `${url}/snapshots`, { name: 'good' });
  const user = await lookAt(`${url}/snapshots?recursion=1`);
  await change(user, 'PUT', url, { restore: 'good' });
  await replace(`${url}/snapshots`, 'good');
  await expect(change(user, 'PUT', url, { restore: 'good' })).rejects.toThrow('The snapshot "good" was renamed or deleted');
});

test('an instance stays the same through a rebuild and a move', async () => {
  await change(other, 'POST', '/1.0/storage-pools', { name: 'second', driver: 'dir' });
  await change(other, 'POST', '/1.0/instances', { name: 'db', ...EMPTY });
  const user = await lookAt('/1.0/instances/db');
  await change(user, 'POST', '/1.0/instances/db/rebuild', EMPTY);
  await change(user, 'POST', '/1.0/instances/db', { migration: true, pool: 'second' });
  await change(user, 'POST', '/1.0/instances/db', { name: 'renamed' });
});

test('a project that has been looked at can be deleted with its content', async () => {
  await change(other, 'POST', '/1.0/projects', { name: 'shop' });
  await change(other, 'POST', `${VOLUMES}?project=shop`, { name: 'data' });
  await change(await lookAt('/1.0/projects/shop'), 'DELETE', '/1.0/projects/shop?force=1');
});

test('the commit fails if the name is reused after the request has arrived', async () => {
  await change(other, 'POST', '/1.0/profiles', { name: 'late' });
  const user = await lookAt('/1.0/profiles/late');
  const transaction = slice.store.transaction.bind(slice.store);
  jest.spyOn(slice.store, 'transaction').mockImplementationOnce(async (...args) => {
    await replace('/1.0/profiles', 'late');
    return transaction(...args);
  });
  await expect(change(user, 'DELETE', '/1.0/profiles/late')).rejects.toThrow(REPLACED);
  await other.get('/1.0/profiles/late');
});

test('a client that does not ask gets no IDs', async () => {
  expect((await other.call('GET', '/1.0/instances/web')).envelope).not.toHaveProperty('x_ids');
});

test('every kind fits the schema', () => {
  const check = (kind: ObjectKind, parent?: ObjectRef): void => {
    const object = { kind, name: 'absent', parent };
    expect(slice.store.readNow((view) => rowIdsOf(view, 'default', object))).toEqual([]);
    for (const child of kind.children?.kinds ?? []) check(child, object);
  };
  for (const kind of OBJECT_KINDS) check(kind);
});
