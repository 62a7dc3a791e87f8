import { expect, test } from '@jest/globals';
import { diskChanges, mountChanges } from './device-changes.js';
import type { DiskSpec } from './disk.js';
import type { ShareSpec } from './mount.js';

const data: DiskSpec = {
  ...{ device: 'data', source: { path: '/data.img' }, kind: 'disk', readonly: false },
  ...{ bus: 'virtio-scsi', cache: 'none', bootPriority: 0, limits: {} },
};
const root: DiskSpec = { ...data, device: 'root', source: { path: '/root.img' }, isOwn: true };
const NOTHING = { removed: [], added: [], adjusted: [] };

test.each([{ cache: 'unsafe' }, { bus: 'nvme' }, { readonly: true }] as const)('%j replaces a disk, but never the root disk', (change) => {
  expect(diskChanges([data], [{ ...data, ...change }])).toEqual({ ...NOTHING, removed: [data], added: [{ ...data, ...change }] });
  expect(diskChanges([root], [{ ...root, ...change }])).toEqual(NOTHING);
});

test('the root disk follows its limits, and keeps its name', () => {
  const limited = { ...root, cache: 'unsafe', limits: { readsPerSecond: 10 } } as const;
  expect(diskChanges([root], [limited])).toEqual({ ...NOTHING, adjusted: [[root, limited]] });
  expect(() => diskChanges([root], [{ ...root, device: 'system' }])).toThrow('cannot be renamed from "root" to "system"');
});

test('a shared directory stays mounted when raw.idmap changes', () => {
  const folder: ShareSpec = {
    ...{ device: 'source', source: '/srv', target: '/srv', readonly: false },
    recursive: false,
  };
  expect(mountChanges([folder], [{ ...folder, owners: [{ kind: 'both', hostId: 1000, containerId: 0, count: 1 }] }])).toEqual(NOTHING);
  expect(mountChanges([folder], [{ ...folder, readonly: true }]).removed).toEqual([folder]);
});
