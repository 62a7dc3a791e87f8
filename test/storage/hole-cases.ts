import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdir, open, readFile, stat, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { numberOf } from '@incus/drivers/host/disks/block-device.js';
import { descriptorOf } from '@incus/drivers/host/sockets/peer-credentials.js';
import { socketPair } from '@incus/drivers/host/sockets/unix-connection.js';
import { DiskMirrors } from '@incus/drivers/instance/qemu/migration/disk-mirror.js';
import { MirrorTarget } from '@incus/drivers/instance/qemu/block/mirror-target.js';
import { nodeName } from '@incus/drivers/instance/qemu/options/qemu-names.js';
import { QmpClient } from '@incus/drivers/instance/qemu/monitor/qmp-client.js';
import { requireDisk } from '@incus/drivers/disk/disk-file.js';
import type { VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { groupOf, thinPoolOf } from '@incus/drivers/storage/lvm/logical-volumes.js';
import { Bed, ignore, KINDS, never } from './bed.js';
import { copyWhole, send, unpack } from './disk-cases.js';
import type { Case } from './driver-suite.js';

/** Holes stay holes, and read as zeros. Every pair of drivers is covered by the two directions between a pool and files. */

const MIB = 1024 ** 2;
const BYTES = 16 * MIB;
const disk = (name: string): VolumeSpec => ({ type: 'custom', diskName: `default_${name}`, content: 'block', config: { size: '16MiB' } });

/** A little data in every MiB: a copy that works in large pieces fills the disk. */
const PIECES = Array.from({ length: BYTES / MIB }, (_, index) => ({ at: index * MIB + 8192, data: randomBytes(4096) }));
const CONTENT = Buffer.alloc(BYTES);
for (const { at, data } of PIECES) data.copy(CONTENT, at);

const diskOf = (bed: Bed, volume: VolumeSpec): Promise<string> => requireDisk(bed.pathOf(volume));
const said = (program: string, ...args: string[]): string => execFileSync(program, args, { encoding: 'utf8' }).trim();

async function make(bed: Bed, volume: VolumeSpec, pieces: readonly { at: number; data: Buffer }[]): Promise<string> {
  await bed.make(volume);
  const path = await diskOf(bed, volume);
  const handle = await open(path, 'r+');
  for (const { at, data } of pieces) await handle.write(data, 0, data.length, at);
  await handle.datasync();
  await handle.close();
  return path;
}

/** @returns 0 for LVM without a thin pool, which has no holes, and for Ceph, which counts whole objects of 4 MiB. */
async function allocatedBytes(bed: Bed, path: string): Promise<number> {
  const found = await stat(path);
  if (found.isFile()) return found.blocks * 512;
  if (bed.kind.driver === 'ceph') return 0;
  if (bed.kind.driver === 'zfs') {
    const dataset = said('/lib/udev/zvol_id', path);
    said('zpool', 'sync', dataset.split('/')[0] ?? '');
    return Number(said('zfs', 'get', '-Hpo', 'value', 'logicalreferenced', dataset));
  }
  const [major = '', minor = ''] = (await numberOf(path)).split(':');
  const [, , target, sectors] = said('dmsetup', 'status', '-j', major, '-m', minor).split(' ');
  return target === 'thin' ? Number(sectors) * 512 : 0;
}

async function expectSparse(bed: Bed, volume: VolumeSpec, how: string): Promise<void> {
  const path = await diskOf(bed, volume);
  assert.ok((await readFile(path)).equals(CONTENT), `${how}: the content differs`);
  const bytes = await allocatedBytes(bed, path);
  assert.ok(bytes <= BYTES / 4, `${how}: ${bytes} bytes are allocated`);
}

/** Copies a disk as for a running VM, by the mirror of a QEMU without a guest. */
async function mirror(bed: Bed, from: string, to: string, isBlank: boolean): Promise<void> {
  const { own, other } = await socketPair(bed.place.folder);
  const words = ['-machine', 'none', '-nodefaults', '-display', 'none', '-chardev', 'socket,id=qmp,fd=3', '-mon', 'qmp,mode=control'];
  const program = `qemu-system-${process.arch === 'arm64' ? 'aarch64' : 'x86_64'}`;
  const qemu = spawn(program, words, { stdio: ['ignore', 'ignore', 'inherit', descriptorOf(other)] });
  const ended = once(qemu, 'exit');
  other.destroy();
  const target = await MirrorTarget.open(to, { isBlank, signal: never });
  try {
    const monitor = await QmpClient.open(own);
    const driver = (await stat(from)).isFile() ? 'file' : 'host_device';
    await monitor.run('blockdev-add', { driver, filename: from, 'node-name': nodeName('root'), locking: 'off' });
    const mirrors = new DiskMirrors(monitor, qemu.pid ?? 0);
    await mirrors.mirror('root', (socket) => target.serve(socket), { signal: never, onProgress: ignore });
    await mirrors.finish();
  } finally {
    qemu.kill('SIGKILL');
    await ended;
    await target.close();
  }
}

async function withFiles(bed: Bed, work: (files: Bed) => Promise<void>): Promise<void> {
  const files = await Bed.make(KINDS['dir'] ?? assert.fail(), bed.place, 'files');
  try {
    await work(files);
  } finally {
    await files.remove();
  }
}

const stoppedCopies = (bed: Bed): Promise<void> =>
  withFiles(bed, async (files) => {
    await make(files, disk('a'), PIECES);
    await files.snapshot(disk('a'), 's');
    await copyWhole(files, disk('a'), bed, disk('a'));
    await expectSparse(bed, disk('a'), 'copy from files');
    await copyWhole(bed, disk('a'), files, disk('b'));
    await expectSparse(files, disk('b'), 'copy to files');
    await bed.restore(disk('a'), 's');
    await expectSparse(bed, disk('a'), 'restore');
    await send(bed, disk('a'), disk('sent'));
    await expectSparse(bed, disk('sent'), 'migration');
    await unpack(bed, disk('a'), disk('unpacked'));
    await expectSparse(bed, disk('unpacked'), 'backup');
  });

const runningCopies = (bed: Bed): Promise<void> =>
  withFiles(bed, async (files) => {
    const own = await make(bed, disk('a'), []);
    await mirror(bed, await make(files, disk('a'), PIECES), own, true);
    await expectSparse(bed, disk('a'), 'mirror from a file');
    const old = [{ at: MIB / 2, data: randomBytes(MIB) }];
    for (const where of [files, bed]) {
      await mirror(bed, own, await make(where, disk('used'), old), false);
      await expectSparse(where, disk('used'), `mirror over old data in ${where.kind.driver}`);
    }
  });

/** As a killed swtpm does. */
async function leaveSocket(directory: string, name: string): Promise<void> {
  await mkdir(directory);
  const script = `require('net').createServer().listen('${name}', () => process.kill(process.pid, 'SIGKILL'))`;
  await once(spawn(process.execPath, ['-e', script], { cwd: directory, stdio: 'ignore' }), 'exit');
  assert.ok((await stat(join(directory, name))).isSocket());
}

/** LVM rounds this size up to 12 MiB. */
const roundedSizes = (bed: Bed): Promise<void> =>
  withFiles(bed, async (files) => {
    const odd = (name: string): VolumeSpec => ({ ...disk(name), config: { size: '10MB' } });
    const from = await make(files, odd('a'), PIECES.slice(0, 9));
    const content = await readFile(from);
    const larger = await make(bed, { ...disk('a'), config: { size: '12MiB' } }, []);
    await mirror(bed, from, larger, true);
    assert.ok((await readFile(larger)).subarray(0, content.length).equals(content), 'the mirror differs');
    await files.driver.volumes.copy(files.pool, odd('back'), { pool: bed.pool, from: disk('a') }, never);
    assert.ok((await readFile(await diskOf(files, odd('back')))).equals(await readFile(larger)), 'the copy differs');
  });

const blankCopies = (bed: Bed): Promise<void> =>
  withFiles(bed, async (files) => {
    const vm: VolumeSpec = { type: 'virtual-machine', diskName: 'v', config: { size: String(BYTES), 'size.state': '16MiB' } };
    const from = await make(files, vm, PIECES);
    await writeFile(join(files.pathOf(vm), 'qemu.nvram'), 'settings');
    await leaveSocket(join(files.pathOf(vm), 'tpm.one'), 'swtpm-one.sock');
    await bed.driver.volumes.copyWithBlankDisk(bed.pool, vm, { pool: files.pool, from: vm }, never);
    const directory = bed.pathOf(vm);
    assert.equal(await readFile(join(directory, 'qemu.nvram'), 'utf8'), 'settings');
    const to = await requireDisk(directory);
    assert.ok((await readFile(to)).equals(Buffer.alloc(BYTES)), 'the new disk is not blank');
    await mirror(bed, from, to, true);
    await expectSparse(bed, vm, 'mirror into a blank copy');
    await symlink(join(bed.place.folder, 'host.yaml'), join(files.pathOf(vm), 'metadata.yaml'));
    const copy = bed.driver.volumes.copyWithBlankDisk(bed.pool, { ...vm, diskName: 'linked' }, { pool: files.pool, from: vm }, never);
    await assert.rejects(copy, /Unsafe .*"metadata.yaml"/);
  });

const withoutZeroing = (bed: Bed): Promise<void> =>
  withFiles(bed, async (files) => {
    const thinPool = `${groupOf(bed.pool)}/${thinPoolOf(bed.pool)}`;
    // One setting at a time: given both, lvchange applies them twice and fails.
    for (const setting of ['--zero=n', '--discards=nopassdown']) said('lvchange', setting, thinPool);
    try {
      await make(bed, disk('deleted'), [{ at: 0, data: Buffer.alloc(BYTES, 'old') }]);
      await bed.removeVolume(disk('deleted'));
      assert.ok((await readFile(await make(bed, disk('empty'), []))).equals(Buffer.alloc(BYTES)), 'a new disk shows old data');
      await make(files, disk('a'), PIECES);
      await bed.driver.volumes.copy(bed.pool, disk('a'), { pool: files.pool, from: disk('a') }, never);
      await expectSparse(bed, disk('a'), 'copy');
    } finally {
      for (const setting of ['--zero=y', '--discards=passdown']) said('lvchange', setting, thinPool);
    }
  });

export const HOLE_CASES: readonly Case[] = [
  { name: 'holes stay holes in copies, restores, migrations and backups', run: stoppedCopies },
  { name: 'holes stay holes when QEMU mirrors a disk, also over old data', run: runningCopies },
  { name: 'the new volume of a running VM gets its files and a blank disk', run: blankCopies },
  { name: 'disks are mirrored to a pool that rounds their size up, and copied from it', run: roundedSizes },
  { name: 'holes read as zeros in a thin pool that does not zero its chunks', kinds: ['lvm'], run: withoutZeroing },
];
