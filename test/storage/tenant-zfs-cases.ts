import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { streamName } from '@incus/drivers/storage/contract/backups.js';
import { type Bed, never } from './bed.js';
import type { Case } from './driver-suite.js';
import { check, refusal, shell, withSnapshot } from './foreign-cases.js';
import { ask, zfsGet } from './key-cases.js';

/** Uploaded streams and delegated datasets choose no key location, block no removal, and keep no space in use. */
export const TENANT_ZFS_CASES: readonly Case[] = [
  { name: 'tenant: a stream brings no key location, hold or policy', kinds: ['zfs'], run: withKey(streams) },
  { name: 'tenant: the snapshots and holds of a delegated dataset go with it', kinds: ['zfs'], run: delegated },
  { name: 'tenant: a volume keeps its own key, which is not loaded once it is delegated', kinds: ['zfs'], run: withKey(ownKey) },
];

const VOLUME: VolumeSpec = { type: 'custom', diskName: 'default_v', config: {} };
const datasetOf = ({ pool }: Bed): string => `${pool.name}/custom/default_v`;
const assertGone = (bed: Bed): void =>
  assert.doesNotMatch(ask('zfs', 'list', '-H', '-r', '-o', 'name', bed.pool.name), /default_v|deleted\/(custom|staging)\//);

/** Gives a case the options for an encrypted dataset whose key is in a file. */
function withKey(run: (bed: Bed, encrypted: string) => Promise<void>): Case['run'] {
  return async (bed) => {
    const key = join(bed.place.folder, 'tenant-key');
    await writeFile(key, 'k'.repeat(32));
    try {
      await run(bed, `-o encryption=on -o keyformat=raw -o keylocation=file://${key}`);
    } finally {
      await rm(key);
    }
  };
}

async function streams(bed: Bed, encrypted: string): Promise<void> {
  const [source, dataset] = [`${bed.pool.name}/source`, datasetOf(bed)];
  const upload = async (creation: string): Promise<void> => {
    assert.ok(bed.driver.backups !== undefined);
    const folder = await mkdtemp(join(bed.place.folder, 'streams-'));
    shell(`s=${source}; ${creation}; zfs snapshot -r $s@x; zfs hold -r mine $s@x
      zfs send -R -w -h $s@x >${folder}/${streamName('custom', '')}.bin; zfs release -r mine $s@x; zfs destroy -r $s`);
    try {
      await bed.driver.backups.receive(bed.pool, VOLUME, { snapshots: [], folder, signal: never });
    } finally {
      await rm(folder, { recursive: true });
    }
  };
  await assert.rejects(upload(`zfs create ${encrypted} $s`), /encrypted with a key of its own/);
  assertGone(bed);
  await upload(`zfs create -o incus-ts:foreign=keep $s; zfs create ${encrypted} $s/child`);
  assert.deepEqual(zfsGet('keylocation,keystatus', `${dataset}/child`), ['prompt', 'unavailable']);
  assert.deepEqual(zfsGet('incus-ts:foreign', dataset), ['-']);
  assert.equal(ask('zfs', 'list', '-H', '-r', '-t', 'snapshot', dataset), '');
  await bed.removeVolume(VOLUME);
  assertGone(bed);
}

async function delegated(bed: Bed): Promise<void> {
  const [volume, dataset] = [await bed.custom('default_v', { 'zfs.delegate': 'true' }), datasetOf(bed)];
  shell(`d=${dataset}; zfs set incus-ts:foreign=keep $d; zfs snapshot $d@old; zfs hold 'my hold' $d@old; zfs bookmark $d@old $d#mark`);
  await refusal(check(bed, volume, 'delete'), '@old');
  await bed.driver.volumes.delegate?.(bed.pool, volume);
  await bed.restore(await withSnapshot(bed, volume), 's');
  shell(`d=${dataset}; zfs create -u $d/child; zfs snapshot -r $d@snapshot-guest; zfs hold -r mine $d@snapshot-guest`);
  ask('zfs', 'set', '-u', 'incus:content_type=a\tb\nc', dataset);
  await bed.restart({ reboot: false });
  for (const action of ['move', 'delete'] as const)
    await bed.driver.volumes.checkForeignObjects(bed.pool, volume, { action, storedSnapshots: new Set('s') });
  await bed.removeVolume(volume);
  assertGone(bed);
}

async function ownKey(bed: Bed, encrypted: string): Promise<void> {
  const [plain, dataset] = [await bed.custom('default_w'), datasetOf(bed)];
  shell(`zfs create -o mountpoint=legacy ${encrypted} ${dataset}`);
  await bed.restart({ reboot: true });
  await withSnapshot(bed, VOLUME);
  const refused = new RegExp(`encrypted with the key of "${dataset}"`);
  await assert.rejects(bed.driver.volumes.replace(bed.pool, VOLUME, { pool: bed.pool, from: plain }, never), refused);
  await assert.rejects(bed.restore(VOLUME, 's'), refused);
  assert.deepEqual([await bed.read(VOLUME), ...zfsGet('encryptionroot', dataset)], ['new', dataset]);

  await bed.driver.volumes.delegate?.(bed.pool, { ...VOLUME, config: { 'zfs.delegate': 'true' } });
  await bed.restart({ reboot: true });
  await assert.rejects(async () => bed.driver.volumes.activate(bed.pool, VOLUME), /a container may have chosen its keylocation/);
  assert.deepEqual(zfsGet('keystatus', dataset), ['unavailable']);
}
