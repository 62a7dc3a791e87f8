/**
 * Claim: a new server recovers the volumes of a lost one from Ceph, and takes none that a running server holds.
 * Method: two servers without a cluster, and one OSD pool.
 */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { RbdClients } from '../fixtures/rbd-clients.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';
import { TestCeph } from '../harness/ceph.js';

jest.setTimeout(400_000);

const ANSWERS = 'yes\nremote\nceph\nremote\n\nno\nyes\nyes\n';
let ceph: TestCeph;
const servers: { readonly daemon: TestDaemon; readonly clients: RbdClients }[] = [];

async function startServer(name: string): Promise<(typeof servers)[number]> {
  const clients = new RbdClients(ceph, name);
  const server = { daemon: await TestDaemon.start({ name: `recover-${name}`, environment: clients.environment }), clients };
  servers.push(server);
  return server;
}

beforeAll(async () => {
  ceph = await TestCeph.start();
});

afterAll(async () => {
  for (const { daemon, clients } of servers) {
    await daemon.discard();
    clients.dispose();
  }
  await ceph.stop();
});

test('the volumes of a lost server are recovered, and its clients are blocklisted', async () => {
  const [lost, { daemon: next }] = [await startServer('lost'), await startServer('next')];
  const image = await busyboxImage(join(ceph.folder, 'image'));
  for (const words of [
    'storage create remote ceph ceph.osd.pg_num=4 volume.size=64MiB',
    `image import ${image.metadataPath} --alias busybox`,
    'init busybox c1 --storage remote',
    'storage volume create remote data size=16MiB',
    'storage volume create remote disk size=8MiB --type=block',
  ])
    lost.daemon.ok(words.split(' '));
  lost.daemon.ok(['file', 'push', '-', 'c1/root/note'], { input: 'kept' });
  lost.daemon.ok(['snapshot', 'create', 'c1', 'first']);
  await lost.daemon.stop();
  // As a server does within seconds.
  await ceph.run('sync', '--file-system', join(lost.daemon.dir, 'storage-pools/remote/containers/c1'));

  expect(next.incus(['storage', 'create', 'remote', 'ceph']).stderr).toContain('seems to be in use by another Incus instance');
  expect(next.incus(['admin', 'recover'], { client: 'ours', input: ANSWERS }).stderr).toMatch(/RBD image .* is in use by/);
  expect(await ceph.blocklist()).toEqual([]);

  const { addresses } = lost.clients;
  lost.clients.dispose();
  const isHeard = async (name: string): Promise<boolean> => (await ceph.run('rbd', 'status', `remote/${name}`)).includes('watcher=');
  for (const name of ['container_c1', 'custom_default_data', 'custom_default_disk.block'])
    await until(async () => !(await isHeard(name)), 40_000, 'Ceph to miss the client', SLOW_POLL_MS);
  next.ok(['admin', 'recover'], { client: 'ours', input: ANSWERS });
  expect(next.ok(['file', 'pull', 'c1/root/note', '-'])).toBe('kept');
  expect(next.ok(['snapshot', 'list', 'c1', '--format=csv', '--columns=n'])).toBe('first\n');
  expect(next.ok(['storage', 'volume', 'list', 'remote', 'type=custom', '--format=csv', '--columns=nc'])).toBe(
    'data,filesystem\ndisk,block\n',
  );
  expect((await ceph.blocklist()).toSorted()).toEqual(addresses.toSorted());
});
