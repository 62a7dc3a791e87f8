import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import type { DiskSpec } from '../../spec/disk.js';
import { checkSavedSettings, recordSettings, refusePendingChanges, settingsOf } from './start-settings.js';

const folder = mkdtempSync(join(tmpdir(), 'incus-ts-settings-'));
afterAll(() => rmSync(folder, { recursive: true }));

const root: DiskSpec = {
  ...{ device: 'root', source: { path: '/root.img' }, isOwn: true, kind: 'disk', readonly: false },
  ...{ bus: 'virtio-scsi', cache: 'none', bootPriority: 1, limits: {} },
};
const started = { config: { 'limits.cpu': '1' }, disks: [root], tpms: [] };

test('a VM that an earlier version started or saved has no changes', async () => {
  await expect(refusePendingChanges(join(folder, 'earlier'), started)).resolves.toBeUndefined();
  expect(checkSavedSettings({}, started)).toEqual([]);
});

test.each([
  ['security.secureboot', { config: { 'security.secureboot': 'false' } }],
  ['security.iommu, raw.qemu', { config: { 'security.iommu': 'true', 'raw.qemu': '-device pvpanic' } }],
  ['the TPM', { tpms: ['tpm'] }],
  ['io.bus or readonly of the root disk', { disks: [{ ...root, bus: 'virtio-blk' as const }] }],
])('memory is neither saved nor loaded after a change of %s', async (name, change) => {
  await recordSettings(folder, started);
  await expect(refusePendingChanges(folder, { ...started, ...change })).rejects.toThrow(`started: ${name}. Restart the instance`);
  expect(() => checkSavedSettings(settingsOf(started), { ...started, ...change })).toThrow(`saved: ${name}. Undo the change`);
});

test('limits, caches and a default that is spelled out are no obstacle', async () => {
  const config = { 'limits.cpu': '2', 'security.secureboot': 'true', 'security.iommu': 'false' };
  const changed = { config, tpms: [], disks: [{ ...root, cache: 'unsafe' as const }] };
  await recordSettings(folder, started);
  await expect(refusePendingChanges(folder, changed)).resolves.toBeUndefined();
  expect(checkSavedSettings(settingsOf(started), changed)).toEqual(['limits.cpu']);
});
