import { expect, test } from '@jest/globals';
import { Locks } from '@incus/base/locks.js';
import type { VolumeRef } from '../contract/specs.js';
import type { HeldImages } from './held-images.js';
import { RbdHandovers } from './rbd-handovers.js';
import type { RbdVolumes } from './rbd-volumes.js';

const VM: VolumeRef = { type: 'virtual-machine', diskName: 'v1' };
const FILES = { id: 'id-files', snapshots: ['snapshot_a'] };
const DISK = { id: 'id-disk', snapshots: ['snapshot_a', 'snapshot_b'] };

/** The target of a move, after it has mapped both images of a VM and got its row. */
async function target() {
  const [mapped, locks] = [new Set<string>(), new Locks()];
  let owner = 'other';
  const held = {
    map: (image: string) => mapped.add(image),
    has: (image: string) => mapped.has(image),
    idOf: (image: string) => `id-${image}`,
  };
  const volumes = {
    withLock: (_: VolumeRef, work: () => Promise<void>) => locks.run('', work),
    ownerOf: () => owner,
    hasTraces: () => mapped.size > 0,
    possibleParts: () => [{ image: 'files' }, { image: 'disk' }],
    leave: () => mapped.clear(),
  };
  const handovers = new RbdHandovers(volumes as unknown as RbdVolumes, held as unknown as HeldImages, (_, error) => {
    throw error;
  });
  const handover = handovers.prepare(VM);
  const mappings = (): Promise<string[]> => locks.run('', () => Promise.resolve([...mapped]));
  expect(await mappings()).toEqual(['files', 'disk']);
  owner = 'this';
  return { handovers, handover, mappings };
}

test('a receipt is used once, and the mappings then outlast the preparation', async () => {
  const { handovers, handover, mappings } = await target();
  handover.accept([DISK, FILES]);
  expect(Object.fromEntries(handovers.use(VM) ?? [])).toEqual({ files: FILES.snapshots, disk: DISK.snapshots });
  expect(handovers.use(VM)).toBeUndefined();
  handover.end();
  expect(await mappings()).toEqual(['files', 'disk']);
});

test.each([
  ['no receipt', undefined],
  ['a receipt for one of the images', [FILES]],
  ['a receipt for a different image of the same name', [FILES, { ...DISK, id: 'newer' }]],
])('the mappings are not used with %s', async (_, receipt) => {
  const { handovers, handover } = await target();
  if (receipt !== undefined) handover.accept(receipt);
  expect(handovers.use(VM)).toBeUndefined();
});

test('the end of an unused preparation unmaps the images', async () => {
  const { handovers, handover, mappings } = await target();
  handover.accept([FILES, DISK]);
  handover.end();
  expect([await mappings(), handovers.use(VM)]).toEqual([[], undefined]);
});
