/** The target of an evacuation maps a volume while its guest shuts down. The guest's shutdown waits for the test. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, jest, test } from '@jest/globals';
import { CephMembers } from '../fixtures/ceph-members.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

jest.setTimeout(300_000);

const INITTAB = "::shutdown:/bin/sh -c 'until [ -e /go ]; do sleep 1; done; echo last >/note'\n";

let cluster: CephMembers;
const mappings = (member: number, count: number): Promise<unknown> =>
  until(() => cluster.member(member).clients.devices.length === count, 20_000, `${count} mappings on m${member}`);

async function evacuate(duringShutdown: () => unknown): Promise<number> {
  const { daemon } = cluster.member(0);
  const evacuation = daemon.incusInBackground(['cluster', 'evacuate', 'm0', '--force']);
  await mappings(1, 1);
  expect(cluster.incus('list --format csv --columns L')).toBe('m0');
  await duringShutdown();
  writeFileSync(join(daemon.dir, 'storage-pools/shared/containers/c1/rootfs/go'), '');
  return evacuation;
}

beforeAll(async () => {
  cluster = await CephMembers.start(2);
});

beforeEach(async () => {
  cluster.incus('init busybox c1 --target m0 --config boot.host_shutdown_timeout=200');
  cluster.member(0).daemon.ok(['file', 'push', '-', 'c1/etc/inittab'], { input: INITTAB });
  cluster.member(0).daemon.ok(['file', 'push', '-', 'c1/note'], { input: 'first' });
  cluster.incus('snapshot create c1 first');
  cluster.incus('start c1');
  await mappings(1, 0);
});

afterEach(() => {
  cluster.member(0).daemon.incus(['delete', '--force', 'c1']);
});

afterAll(() => cluster.dispose());

test('the early mapping shows the last writes of the guest, and its snapshots', async () => {
  const { clients } = cluster.member(1);
  let early: string[] = [];
  expect(await evacuate(() => (early = clients.addresses))).toBe(0);
  expect(clients.addresses).toEqual(early);
  expect(cluster.incus('exec c1 -- cat /note')).toBe('last');
  cluster.incus('snapshot restore c1 first');
  expect(cluster.incus('exec c1 -- cat /note')).toBe('first');
  expect(await cluster.ceph.blocklist()).toEqual([]);
  cluster.incus('query --wait --request POST /1.0/cluster/members/m0/state --data', '{"action":"restore","mode":"skip"}');
});

test('the files of a stopped container can be read right after its move', () => {
  cluster.incus('stop c1 --force');
  for (const member of ['m1', 'm0']) {
    cluster.incus(`move c1 --target ${member}`);
    expect(cluster.incus('file pull c1/note -')).toBe('first');
  }
});

test('a fork gets a copy of a volume, which is deleted with it on any member', async () => {
  const { daemon } = cluster.member(0);
  cluster.incus('storage volume create shared data');
  cluster.incus('storage volume attach shared data c1 data /data');
  cluster.incus('exec c1 -- sh -c', 'echo parent >/data/file');
  daemon.ok(['fork', 'c1', 'f1', 'f2', '--no-start'], { client: 'ours' });
  cluster.incus('exec c1 -- sh -c', 'echo later >/data/file');
  // The volumes of these two stay with m0.
  for (const name of ['f1', 'f2']) cluster.incus(`move ${name} --target m1`);
  daemon.ok(['fork', 'f2', 'f3'], { client: 'ours' });
  expect(cluster.incus('exec f3 -- cat /data/file')).toBe('parent');
  for (const name of ['f1', 'f2', 'f3', 'c1']) cluster.incus(`delete --force ${name}`);
  cluster.incus('storage volume delete shared data');
  expect(cluster.incus('storage volume list shared --format csv')).not.toContain('custom');
  await Promise.all([mappings(0, 0), mappings(1, 0)]);
  expect(await cluster.ceph.blocklist()).toEqual([]);
});

test('an evacuation continues after a crash of the source, and leaves one mapping', async () => {
  const { daemon } = cluster.member(0);
  expect(await evacuate(() => daemon.crash())).toBe(1);
  await daemon.launch();
  await until(() => daemon.incus(['cluster', 'show', 'm0']).stdout.includes('status: Evacuated'), 20_000, 'the evacuation', SLOW_POLL_MS);
  await until(() => cluster.incus('list --format csv --columns L') === 'm1', 20_000, 'the move', SLOW_POLL_MS);
  expect(cluster.incus('file pull c1/note -')).toBe('last');
  await Promise.all([mappings(0, 0), mappings(1, 1)]);
  expect(cluster.blockingCalls()).toBe('');
});
