import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, lstatSync, readdirSync, readFileSync, readlinkSync, statSync } from 'node:fs';
import { mkdir, readFile, truncate, utimes, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { messageOf } from '@incus/base/fault.js';
import { start } from '@incus/drivers/host/programs/process.js';
import { ContentChanges } from '@incus/drivers/storage/cephfs/content-changes.js';
import { MountedPools } from '@incus/drivers/storage/cephfs/mounted-pools.js';
import type { PoolSpec, VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { channelPair } from '../fixtures/channel-pair.js';
import { Bed, ignore, KINDS, makeDriver, never, refOf } from './bed.js';
import { CONTENT_CASES } from './content-cases.js';
import { crashesOf } from './crashes.js';
import { type Case, CASES } from './driver-suite.js';
import { FOREIGN_CASES, refusal, shell, withSnapshot } from './foreign-cases.js';
import { ask } from './key-cases.js';
import { killedAt } from './mortal-spawn.js';

const MIB = 1024 ** 2;
const custom = (diskName: string, config: VolumeSpec['config'] = {}): VolumeSpec => ({ type: 'custom', diskName, config });
const quotaOf = (path: string): number => Number(ask('getfattr', '--absolute-names', '--only-values', '-n', 'ceph.quota.max_bytes', path));
const snapEntries = (bed: Bed, volume: VolumeSpec): string[] => readdirSync(bed.pathOf(volume, '.snap')).sort();

/** The common cases that need no instance and no disk. */
const COMMON =
  /^custom volumes have|^a copy has all|^foreign: a (mount|snapshot)|^content: (volumes\.\w+|snapshots\.\w+|transfers\.receive) /;

/** A pool on CephFS holds only custom filesystem volumes, so it has a list of its own. */
export const CEPHFS_CASES: readonly Case[] = [
  { name: 'instances, images and disks are refused by name', run: refusals },
  { name: 'snapshots are restored in any order, and keep the layout of Incus', run: snapshots },
  { name: 'a quota limits the volume, and outlives a restore and a rebuild', run: quotas },
  { name: 'volumes travel to another pool, are refreshed there, and are copied to a directory', run: travels },
  { name: 'a pool of stock Incus is used in place and given back', run: stockPool },
  { name: 'members see the same volumes, and the last one empties the pool', run: members },
  { name: "the member that gets a volume's row rolls back the restore of a lost member", run: lostMember },
  { name: 'a rollback waits for the running step of a member that is cut off, and stops its later steps', run: cutOffMember },
  { name: 'a new volume is in Ceph when its creation ends', run: flushed },
  { name: 'foreign: a directory with files becomes no pool, and files beside the volumes stay', run: foreignFiles },
  ...[...CASES, ...FOREIGN_CASES, ...CONTENT_CASES].filter(({ name }) => COMMON.test(name)),
  { name: 'a missing file system is created on request', run: createsFileSystem },
  { name: 'a silent file system blocks no thread and no other pool', run: silence },
  ...crashesOf({ what: 'a custom volume', volume: custom('default_v', { size: '16MiB' }) }),
];

async function refusals(bed: Bed): Promise<void> {
  await assert.rejects(bed.launch('c'), /"cephfs" does not support instances/);
  await assert.rejects(bed.make({ type: 'virtual-machine', diskName: 'v', config: {} }), /does not support VMs/);
  await assert.rejects(bed.make({ ...custom('default_d'), content: 'block' }), /content type "block"/);
  assert.throws(() => bed.driver.volumes.validate('bucket', {}), /buckets/);
  await assert.rejects(bed.snapshot(await bed.custom('default_v'), '_s'), /cannot begin with "_"/);
}

async function snapshots(bed: Bed): Promise<void> {
  const volume = await bed.custom('default_v');
  for (const text of ['one', 'two']) {
    await bed.write(volume, text);
    // Size and time do not tell the versions apart.
    await utimes(bed.pathOf(volume, 'note'), 1, 1);
    await bed.snapshot(volume, text);
  }
  await assert.rejects(bed.snapshot(volume, 'one'), /already exists/);
  await assert.rejects(bed.driver.volumes.delete(bed.pool, volume), /snapshots/);
  await writeFile(bed.pathOf(volume, 'later'), '');
  await bed.driver.snapshots.restore(bed.pool, refOf(volume, 'one'), never);
  assert.deepEqual([await bed.read(volume), readdirSync(bed.pathOf(volume))], ['one', ['note']]);
  await bed.driver.volumes.undoRestore(bed.pool, volume);
  assert.deepEqual([await bed.read(volume), readdirSync(bed.pathOf(volume)).sort()], ['two', ['later', 'note']]);
  await bed.restore(volume, 'one');
  await bed.driver.snapshots.rename(bed.pool, refOf(volume, 'two'), 'other');
  const renamed = custom('default_w');
  await bed.driver.volumes.rename(bed.pool, volume, renamed);
  await bed.restart({ reboot: true });
  const links = join(bed.pool.path, 'custom-snapshots');
  assert.deepEqual([readdirSync(links), snapEntries(bed, renamed)], [['default_w'], ['one', 'other']]);
  assert.deepEqual(readdirSync(join(links, 'default_w')).sort(), ['one', 'other']);
  assert.equal(await readFile(join(links, 'default_w/other/note'), 'utf8'), 'two');
  assert.equal(await bed.read(renamed), 'one');
  const { space } = await bed.driver.pools.resources(bed.pool);
  assert.ok(space.total > space.used);
}

async function quotas(bed: Bed): Promise<void> {
  const volume = await bed.custom('default_v', { size: '8MiB', 'initial.uid': '7', 'initial.mode': '2770' });
  const big = bed.pathOf(volume, 'big');
  await writeFile(big, '');
  await assert.rejects(truncate(big, 9 * MIB), /EDQUOT|-122/);
  await bed.driver.volumes.setSize(bed.pool, custom('default_v', { size: '16MiB' }));
  await truncate(big, 9 * MIB);
  await bed.snapshot(volume, 's');
  await bed.driver.volumes.empty(bed.pool, volume, never);
  await bed.driver.volumes.finishRestore(bed.pool, volume);
  const { uid, mode } = lstatSync(bed.pathOf(volume));
  assert.deepEqual([readdirSync(bed.pathOf(volume)), uid, mode & 0o7777, quotaOf(bed.pathOf(volume))], [[], 7, 0o2770, 16 * MIB]);
  await bed.driver.volumes.setSize(bed.pool, volume);
  await bed.restore(volume, 's');
  assert.deepEqual([statSync(big).size, quotaOf(bed.pathOf(volume))], [9 * MIB, 8 * MIB]);
  assert.equal(typeof (await bed.driver.volumes.usageBytes(bed.pool, volume)), 'number');
}

async function travels(bed: Bed): Promise<void> {
  const [other, plain] = [await Bed.make(bed.kind, bed.place, 'other'), await Bed.make(KINDS['dir'] ?? assert.fail(), bed.place, 'plain')];
  try {
    const volume = await withSnapshot(bed, await bed.custom('default_v'));
    const send = async (names: readonly string[], refresh: boolean): Promise<void> => {
      const [here, there] = channelPair();
      const type = bed.driver.transfers.types(bed.pool)[0] ?? assert.fail();
      const order = { type, snapshots: names, refresh, signal: never, onProgress: ignore };
      await Promise.all([
        bed.driver.transfers.send(bed.pool, volume, { ...order, channel: here, allowInconsistent: false }),
        other.driver.transfers.receive(other.pool, volume, { ...order, channel: there, twice: false }),
      ]);
    };
    await send(['s'], false);
    await bed.snapshot(volume, 't');
    await bed.write(volume, 'newer');
    await send(['t'], true);
    await other.driver.volumes.finishRestore(other.pool, volume);
    const texts = [await other.readSnapshot(volume, 's'), await other.readSnapshot(volume, 't'), await other.read(volume)];
    assert.deepEqual(
      [texts, snapEntries(other, volume)],
      [
        ['old', 'new', 'newer'],
        ['s', 't'],
      ],
    );
    assert.deepEqual(await other.driver.snapshots.list(other.pool, volume), ['s', 't']);
    const from = refOf(volume, 's');
    await plain.driver.volumes.copy(
      plain.pool,
      volume,
      { pool: bed.pool, from, path: await bed.driver.snapshots.activate(bed.pool, from) },
      never,
    );
    assert.equal(await plain.read(volume), 'old');
  } finally {
    for (const one of [other, plain]) await one.remove();
  }
}

async function stockPool(bed: Bed): Promise<void> {
  const other = await Bed.make(bed.kind, bed.place, 'stock');
  const [volume, { path }] = [custom('default_v'), other.pool];
  const target = '/var/lib/incus/storage-pools/stock/custom/default_v/.snap/s';
  shell(`cd ${path}; mkdir custom/default_v custom-snapshots/default_v; echo -n old >custom/default_v/note; sync -f .
    mkdir custom/default_v/.snap/s; ln -s ${target} custom-snapshots/default_v/s; ln -s nowhere custom-snapshots/default_v/gone`);
  await other.write(volume, 'new');
  assert.deepEqual(await other.driver.volumes.list(other.pool), [{ type: 'custom', diskName: 'default_v' }]);
  assert.deepEqual(await other.driver.snapshots.list(other.pool, volume), ['s']);
  await other.restore(volume, 's');
  assert.equal(await other.read(volume), 'old');
  await other.driver.pools.release(other.pool);
  const released = join(bed.place.folder, 'released');
  shell(`mkdir ${released}; mount.ceph :/pools/${other.pool.name} ${released} -n -o name=admin,mds_namespace=suite`);
  try {
    assert.deepEqual(readdirSync(released).sort(), ['custom', 'custom-snapshots']);
    assert.deepEqual(readdirSync(join(released, 'custom-snapshots/default_v')), ['s']);
    assert.equal(readlinkSync(join(released, 'custom-snapshots/default_v/s')), target);
  } finally {
    shell(`umount ${released}; rmdir ${released}`);
  }
  await other.remove();
}

/** The pool of the bed, as a different member has it. */
const asMember = ({ pool }: Bed, member: string, isElsewhere: () => boolean): PoolSpec => ({
  ...{ ...pool, member, path: `${pool.path}-${member}` },
  sharing: { hasOtherMembers: () => true, isElsewhere, askAbout: () => assert.fail('no member is fenced') },
});

async function members(bed: Bed): Promise<void> {
  const first = await Bed.make(bed.kind, bed.place, 'common');
  const [driver, second] = [await makeDriver('cephfs', bed.place.sidecar), asMember(first, '2', () => false)];
  const stray = { ...second, config: { ...second.config, source: 'suite/stray', 'cephfs.path': 'suite/stray' } };
  await assert.rejects(driver.pools.create(stray), /not the one that the other members use/);
  await driver.pools.create(second);
  const volume = custom('default_v');
  const outcomes = await Promise.allSettled([first.make(volume), driver.volumes.create(second, volume, never)]);
  assert.deepEqual(outcomes.map(({ status }) => status).sort(), ['fulfilled', 'rejected']);
  await first.write(volume, 'shared');
  assert.equal(readFileSync(join(driver.volumes.path(second, volume), 'note'), 'utf8'), 'shared');
  await first.driver.pools.delete(first.pool);
  await assert.rejects(driver.pools.delete(second), /still holds "custom\/default_v"/);
  await driver.volumes.delete(second, volume);
  await driver.pools.delete(second);
  // Only an empty directory becomes a pool.
  await (await Bed.make(bed.kind, bed.place, 'common')).remove();
}

async function lostMember(bed: Bed): Promise<void> {
  const volume = await withSnapshot(bed, await bed.custom('default_v', { size: '8MiB' }));
  let isElsewhere = true;
  const [driver, second] = [await makeDriver('cephfs', bed.place.sidecar), asMember(bed, '2', () => isElsewhere)];
  await driver.pools.create(second);
  // The sixth program would set the quota again, after the files were written.
  assert.ok(await killedAt(6, () => bed.driver.snapshots.restore(bed.pool, refOf(volume, 's'), never)));
  assert.equal(await bed.read(volume), 'old');
  await assert.rejects(driver.volumes.activate(second, volume), /is being replaced/);
  isElsewhere = false;
  await driver.volumes.activate(second, volume);
  assert.deepEqual([await bed.read(volume), snapEntries(bed, volume), quotaOf(bed.pathOf(volume))], ['new', ['s'], 8 * MIB]);
  await driver.pools.delete(second);
  await bed.restart({ reboot: false, isKilled: true });
}

async function cutOffMember(bed: Bed): Promise<void> {
  const volume = await withSnapshot(bed, await bed.custom('default_v'));
  const [driver, second] = [await makeDriver('cephfs', bed.place.sidecar), asMember(bed, '2', () => false)];
  await driver.pools.create(second);
  const changes = new ContentChanges(new MountedPools(ignore), bed.place.sidecar, ignore);
  const restore = changes.replace(bed.pool, volume, async ({ files, mirror }) => {
    const step = await start(files.guard(['sh', '-c', 'echo begun; cat >"$0"', bed.pathOf(volume, 'note')]));
    step.stderr.resume();
    await once(step.stdout, 'data');
    await assert.rejects(driver.volumes.activate(second, volume), /is being replaced/).finally(() => step.stdin.end('mixture'));
    await step.exited;
    await driver.volumes.activate(second, volume);
    await mirror(bed.pathOf(volume, '.snap/s'), never);
  });
  await assert.rejects(restore, /by a different process or member/);
  assert.deepEqual([await bed.read(volume), snapEntries(bed, volume), readdirSync(join(bed.pool.path, '.changes'))], ['new', ['s'], []]);
  await driver.pools.delete(second);
}

async function flushed(bed: Bed): Promise<void> {
  const volume = custom('default_v');
  await bed.driver.volumes.create(bed.pool, volume, never, (directory) => writeFile(join(directory, 'note'), 'kept'));
  const object = `${statSync(bed.pathOf(volume, 'note')).ino.toString(16)}.00000000`;
  assert.equal(ask('rados', '--pool=suite-data', 'get', object, '-'), 'kept');
}

async function foreignFiles(bed: Bed): Promise<void> {
  const file = join(bed.pool.path, 'archive/file');
  await mkdir(join(bed.pool.path, 'archive'));
  const inner = { source: `${bed.pool.config['source']}/archive` };
  const other = await Bed.make(bed.kind, bed.place, 'inner', inner);
  await writeFile(join(other.pool.path, 'file'), 'kept');
  await other.remove();
  await assert.rejects(Bed.make(bed.kind, bed.place, 'inner', inner), /Only empty CephFS paths/);
  await other.driver.pools.abandon(other.pool);
  assert.deepEqual([readdirSync(join(bed.pool.path, 'archive')), await readFile(file, 'utf8')], [['file'], 'kept']);
  shell(`rm -r ${bed.pool.path}/archive`);

  const volume = await withSnapshot(bed, await bed.custom('default_v'));
  await mkdir(bed.pathOf(volume, '.snap/nightly'));
  await assert.rejects(bed.snapshot(volume, 'nightly'), /already exists/);
  await bed.driver.snapshots.delete(bed.pool, refOf(volume, 'nightly'));
  await bed.restore(volume, 's');
  const [removal] = await refusal(bed.removeVolume(volume), '.snap/nightly');
  assert.equal(await readFile(bed.pathOf(volume, '.snap/nightly/note'), 'utf8'), 'new');
  shell(removal);
}

async function createsFileSystem(bed: Bed): Promise<void> {
  const keys = {
    'cephfs.create_missing': 'true',
    'cephfs.meta_pool': 'made-meta',
    'cephfs.data_pool': 'made-data',
    'cephfs.osd_pg_num': '4',
  };
  await assert.rejects(Bed.make(bed.kind, bed.place, 'made', { source: 'made' }), /"made" CephFS doesn't exist/);
  await assert.rejects(Bed.make(bed.kind, bed.place, 'made', keys), /CephFS filesystem already exists/);
  const other = await Bed.make(bed.kind, bed.place, 'made', { ...keys, source: 'made' });
  await other.write(await other.custom('default_v'), 'kept');
  await other.remove();

  const failure = await Bed.make(bed.kind, bed.place, 'made', { source: 'made', 'cephfs.cluster_name': 'none' }).then(ignore, messageOf);
  assert.match(failure ?? '', /ceph fs ls/);
  // Each cluster has its own keyring, and nothing may fall back on that of the default cluster.
  shell('cd /etc/ceph; cp ceph.conf second.conf; mv ceph.client.admin.keyring second.client.admin.keyring');
  try {
    await (await Bed.make(bed.kind, bed.place, 'made', { source: 'made/again', 'cephfs.cluster_name': 'second' })).remove();
  } finally {
    shell('cd /etc/ceph; mv second.client.admin.keyring ceph.client.admin.keyring');
  }
}

async function silence(bed: Bed): Promise<void> {
  const plain = await Bed.make(KINDS['dir'] ?? assert.fail(), bed.place, 'plain');
  const volume = await bed.custom('default_v');
  await bed.restart({ reboot: false });
  ask('ceph', 'fs', 'fail', 'suite');
  try {
    const attempts = Promise.allSettled(Array.from({ length: 8 }, (_, index) => bed.custom(`default_${index}`)));
    await plain.write(await plain.custom('default_v'), 'kept');
    await plain.remove();
    for (const outcome of await attempts)
      assert.match(outcome.status === 'rejected' ? messageOf(outcome.reason) : '', /CephFS d\w+ not answer/);
    await assert.rejects(bed.driver.volumes.activate(bed.pool, volume), /does not answer/);
    assert.equal(await bed.driver.volumes.usageBytes(bed.pool, volume), undefined);
  } finally {
    ask('ceph', 'fs', 'set', 'suite', 'joinable', 'true');
  }
  // This waits for the metadata server.
  await writeFile(bed.pathOf(volume, 'note'), 'back', { flush: true });
  await bed.restart({ reboot: false });
  assert.ok(existsSync(bed.pathOf(volume)));
}
