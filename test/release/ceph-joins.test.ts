import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { CephMembers } from '../fixtures/ceph-members.js';

jest.setTimeout(300_000);

let cluster: CephMembers;

beforeAll(async () => {
  cluster = await CephMembers.start(1, { spare: 2 });
});

afterAll(() => cluster.dispose());

test('a member joins only after the first server has moved its images off Ceph', async () => {
  cluster.incus('storage volume create shared images size=32MiB');
  cluster.incus('config set storage.images_volume=shared/images');
  await expect(cluster.add(1)).rejects.toThrow('Member m0 has storage.images_volume in a shared pool');
  cluster.incus('config unset storage.images_volume');
  await cluster.add(2);
  cluster.incus('init busybox c1 --target m2');
  expect(cluster.incus('list --format csv --columns nL')).toBe('c1,m2');
});
