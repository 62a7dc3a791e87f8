import assert from 'node:assert/strict';
import { Bed, refOf } from './bed.js';
import type { Case } from './driver-suite.js';
import { check, DISK, refusal, refusesAll, shell, withSnapshot } from './foreign-cases.js';
import { ask, zfsGet } from './key-cases.js';

/** As `foreign-cases.ts`, for what only ZFS has. */
export const FOREIGN_ZFS_CASES: readonly Case[] = [
  { name: 'foreign: a restore keeps older snapshots and properties, and names newer snapshots', kinds: ['zfs'], run: restores },
  { name: 'foreign: holds, bookmarks, clones and child datasets stay', kinds: ['zfs'], run: dependents },
  { name: 'foreign: a pool that sanoid snapshots stays usable', kinds: ['zfs'], run: sanoid },
];

const listed = (dataset: string, type: string): string[] => ask('zfs', 'list', '-H', '-r', '-t', type, '-o', 'name', dataset).split('\n');
const exists = (name: string): boolean => zfsGet('guid', name).length === 1;

async function restores(bed: Bed): Promise<void> {
  await bed.make(DISK);
  for (const [volume, name, own] of [
    [await bed.launch('c'), 'containers/c', { refquota: '104857600', atime: 'off', quota: '0' }],
    [DISK, 'custom/default_d', { sync: 'always' }],
  ] as const) {
    const dataset = `${bed.pool.name}/${name}`;
    const properties = { compression: 'zstd-7', 'com.sun:auto-snapshot': 'true', 'org.example:note': ' two\nlines ', ...own };
    ask('zfs', 'set', ...Object.entries(properties).map(([key, value]) => `${key}=${value === '0' ? 'none' : value}`), dataset);
    shell(`d=${dataset}; zfs snapshot $d@autosnap_0; zfs hold backup $d@autosnap_0; zfs bookmark $d@autosnap_0 $d#sent`);
    await withSnapshot(bed, volume);
    shell(`for n in 1 2; do zfs snapshot ${dataset}@autosnap_$n; done`);
    await bed.snapshot(volume, 't');
    ask('zfs', 'snapshot', `${dataset}@copy-for-bob`);
    const state = (): string[] => [
      ask('zfs', 'get', '-Hp', '-o', 'value,source', Object.keys(properties).join(','), dataset),
      ask('zfs', 'list', '-Hp', '-t', 'all', '-o', 'name,guid,userrefs', `${dataset}@autosnap_0`, `${dataset}#sent`),
    ];
    const before = state();
    await bed.restart({ reboot: false });
    const [removal = ''] = await refusal(bed.restore(volume, 's'), '@autosnap_1', '@autosnap_2', '@copy-for-bob');
    assert.equal(removal, `zfs destroy ${dataset}@autosnap_1%autosnap_2; zfs destroy ${dataset}@copy-for-bob`);
    assert.equal(await bed.read(volume), 'new');
    shell(removal);
    await bed.restore(volume, 's');
    assert.deepEqual([await bed.read(volume), await bed.readSnapshot(volume, 't'), state()], ['old', 'new', before]);
    shell((await refusal(check(bed, volume, 'delete'), 'hold "backup"', '@autosnap_0', '#sent'))[0]);
    await check(bed, volume, 'delete');
  }
}

async function dependents(bed: Bed): Promise<void> {
  const volume = await withSnapshot(bed, await bed.custom('default_v'));
  const [dataset, clone] = [`${bed.pool.name}/custom/default_v`, `${bed.pool.name}/clone`];
  shell(`d=${dataset}; zfs snapshot $d@x; zfs bookmark $d@x $d#mark; zfs destroy $d@x; zfs create $d/db; zfs clone $d@snapshot-s ${clone}`);
  await bed.restart({ reboot: true });
  assert.deepEqual(zfsGet('zoned', `${dataset}/db`), ['off']);
  const [removal] = await refusesAll(bed, volume, `${dataset}#mark`, `${dataset}/db`);
  shell(removal);
  ask('zfs', 'hold', 'my backup', `${dataset}@snapshot-s`);
  const deletion = (): Promise<void> => bed.driver.volumes.checkForeignObjects(bed.pool, refOf(volume, 's'), { action: 'delete' });
  shell((await refusal(deletion(), 'hold "my backup"'))[0]);
  await deletion();
  await bed.restore(volume, 's');
  await bed.removeVolume(volume);
  assert.ok(exists(clone));
  ask('zfs', 'destroy', clone);
  // With the clone gone, the next start frees its origin.
  await bed.restart({ reboot: false });
  assert.deepEqual(listed(`${bed.pool.name}/deleted/custom`, 'filesystem'), [`${bed.pool.name}/deleted/custom`]);
}

async function sanoid(bed: Bed): Promise<void> {
  const other = await Bed.make(bed.kind, bed.place, 'sanoid');
  const root = other.pool.name;
  const volume = await withSnapshot(other, await other.launch('c'));
  await other.driver.settled(other.pool);
  // What a crash left, with a snapshot of its own.
  shell(`zfs create -p ${root}/deleted/staging/copy-0123456789abcdef; zfs snapshot -r ${root}@autosnap_1`);
  ask('zfs', 'hold', 'sending', `${root}/containers/c@snapshot-s`);
  const guids = (): string[] =>
    ask('zfs', 'list', '-Hp', '-r', '-t', 'snapshot', '-o', 'guid,name', root)
      .split('\n')
      .flatMap((row) => (row.endsWith('@autosnap_1') ? row.split('\t', 1) : []))
      .sort();
  const before = guids();
  const [, keeping] = await refusesAll(other, volume, `${root}/containers/c@autosnap_1`);
  shell(keeping);
  await other.restore(volume, 's');
  assert.equal(await other.read(volume), 'old');
  await check(other, volume, 'delete');
  await other.removeVolume(volume);
  await other.driver.images.delete(other.pool, other.place.image.fingerprint);
  await other.restart({ reboot: false });
  await other.removeVolume(await other.custom('default_v'));
  assert.deepEqual(guids(), before);
  assert.equal(listed(`${root}/deleted/containers`, 'snapshot').filter((name) => /\/c-\w+@autosnap_1$/.test(name)).length, 1);
  shell((await refusal(other.driver.pools.delete(other.pool), 'hold "sending"', `${root}@autosnap_1`))[0]);
  // With the snapshots gone, the next start frees what was set aside.
  await other.restart({ reboot: false });
  assert.deepEqual(listed(`${root}/deleted/containers`, 'filesystem'), [`${root}/deleted/containers`]);
  await other.remove();
}
