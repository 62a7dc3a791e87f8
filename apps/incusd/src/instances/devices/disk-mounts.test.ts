import { tmpdir } from 'node:os';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { InstanceRuntime } from '../core/instance-runtime.js';

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

/** @returns The error of the request or of its operation. */
async function create(body: object): Promise<string> {
  const answer = await slice.ask('POST', '/1.0/instances', { source: { type: 'none' }, ...body });
  return answer.error || slice.outcome(answer);
}

test('a new disk with a mount option without effect is refused', async () => {
  const share = { type: 'disk', source: tmpdir(), path: '/share', 'raw.mount.options': 'user_xattr' };
  expect(await create({ name: 'options', devices: { share } })).toContain('"user_xattr" in raw.mount.options cannot be applied');
});

test.each([true, false])('with instances.disk.later_mounts=%s, the disks of a container show later mounts or not', async (isSet) => {
  const name = `later-${isSet}`;
  await slice.ok('PATCH', '/1.0', { config: { 'instances.disk.later_mounts': isSet ? 'true' : '' } });
  expect(await create({ name, start: true })).toBe('');
  const { specs } = slice.get(InstanceRuntime).driver('container') as FakeDriver;
  expect(specs.get(name)).toMatchObject({ showsLaterMounts: isSet });
});
