/** Backups of a real VM, of block and ISO volumes, and on btrfs. */
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { BackupCommands } from '../fixtures/backup-commands.js';
import { whyNoBtrfs } from '../fixtures/btrfs.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { machineFiles, machinesAreUsable } from '../fixtures/machine.js';
import { testIf, testUnless } from '../fixtures/skip.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';
import { once } from 'node:events';

jest.setTimeout(900_000);

const MIB = 1024 ** 2;
const SUM = 'dd if=/dev/sda bs=1M skip=200 count=2 2>&- | md5sum';
const folder = mkdtempSync(join(tmpdir(), 'incus-ts-backup-kinds-'));
let incus: BackupCommands;
const inPool = (pool: string, ...path: readonly string[]): string => join(incus.daemon.dir, 'storage-pools', pool, ...path);
const guest = (name: string, script: string): string => incus.ok(`exec ${name} -- sh -c`, script);
const booted = (name: string): Promise<void> =>
  until(() => incus.daemon.incus(['exec', name, '--', 'true']).status === 0, 400_000, `the agent of ${name}`, SLOW_POLL_MS);

beforeAll(async () => {
  const environment: Record<string, string> = machinesAreUsable() ? { INCUS_AGENT_PATH: machineFiles().agents } : {};
  incus = new BackupCommands(await TestDaemon.start({ name: 'backup-kinds', environment }));
  incus.ok('storage create dir dir');
  incus.ok('image import --alias bb', (await busyboxImage(join(folder, 'image'))).metadataPath);
  incus.ok('profile device add default root disk path=/ pool=dir');
  incus.ok(`backup repository create offsite ${folder}/offsite --password-file -`);
});

afterAll(async () => {
  await incus.daemon.dispose();
  rmSync(folder, { recursive: true });
});

testIf(machinesAreUsable(), 'needs root and QEMU on x86_64')(
  'a running VM comes back with its files, NVRAM and TPM; verify finds a write behind its back',
  async () => {
    incus.ok('image import --alias vm', machineFiles().image);
    incus.ok('init vm v1 --vm -c security.secureboot=false -d root,size=256MiB');
    incus.ok('config device add v1 tpm tpm');
    incus.ok('start v1');
    await booted('v1');
    incus.ok('backup create offsite v1');
    // The guest keeps its device open, so the data stays in its cache until the backup flushes it.
    guest('v1', 'sleep 1000 </dev/sda >&- 2>&- & dd if=/dev/urandom of=/dev/sda bs=1M seek=200 count=2 2>&-');
    const sum = guest('v1', SUM);
    incus.ok('backup create offsite v1');
    expect(incus.backups('offsite', 'v1')[1]?.added).toBeLessThan(4 * MIB);
    expect(incus.ok('backup verify offsite')).toMatch(/OK +source default\/v1/);

    incus.ok('backup restore offsite v1 v2');
    const [original, restored] = ['v1', 'v2'].map((name) => (file: string) => inPool('dir', 'virtual-machines', name, file));
    expect(readFileSync(restored!('qemu.nvram')).equals(readFileSync(original!('qemu.nvram')))).toBe(true);
    expect(readdirSync(restored!('tpm.tpm'))).toContain('tpm2-00.permall');

    incus.ok('pause v1');
    execFileSync('dd', [
      'if=/dev/urandom',
      `of=${original!('root.img')}`,
      'bs=4096',
      'count=1',
      'seek=60000',
      'conv=notrunc',
      'status=none',
    ]);
    expect(incus.refused('backup verify offsite')).toContain('1 blocks have changed without a record');
    expect(incus.ok('backup verify offsite')).toMatch(/OK +source/);
    incus.ok('delete --force v1');
    incus.ok('start v2');
    await booted('v2');
    expect(guest('v2', SUM)).toBe(sum);
    incus.ok('delete --force v2');
    expect(incus.ok('backup verify offsite v1 --restore')).toMatch(/OK +restore default\/v1/);
  },
);

testIf(machinesAreUsable(), 'needs root and QEMU on x86_64')(
  'a VM comes back with its volumes, and fails its drill without an operating system',
  () => {
    incus.ok('init --empty --vm bare -c security.secureboot=false -c limits.memory=256MiB -d root,size=16MiB');
    incus.ok('storage volume create dir bare-disk --type block size=8MiB');
    incus.ok('config device add bare disk disk pool=dir source=bare-disk dependent=true');
    const disk = (): string => inPool('dir', 'custom', 'default_bare-disk', 'root.img');
    writeFileSync(disk(), 'before', { flag: 'r+' });
    incus.ok('storage volume create dir bare-files');
    incus.ok('config device add bare files disk pool=dir source=bare-files path=/files dependent=true');
    const file = inPool('dir', 'custom', 'default_bare-files', 'note');
    writeFileSync(file, 'before');
    incus.ok('start bare');
    incus.ok('backup create offsite bare');
    incus.ok('stop --force bare');
    writeFileSync(disk(), 'later!', { flag: 'r+' });
    writeFileSync(file, 'later');
    incus.ok('backup restore offsite bare --in-place');
    expect(readFileSync(disk()).toString('latin1', 0, 6)).toBe('before');
    expect(readFileSync(file, 'utf8')).toBe('before');
    const { status, stderr } = incus.daemon.incus(['backup', 'drill', 'offsite', 'bare'], { client: 'ours', timeoutMs: 400_000 });
    expect([status, stderr]).toEqual([1, expect.stringContaining('has no operating system')]);
    incus.ok('delete bare');
  },
);

test('block and ISO volumes come back', () => {
  incus.ok('storage volume create dir disk --type block size=8MiB');
  writeFileSync(inPool('dir', 'custom/default_disk/root.img'), randomBytes(MIB), { flag: 'r+' });
  execFileSync('genisoimage', ['-quiet', '-o', join(folder, 'cd.iso'), import.meta.filename]);
  incus.ok(`storage volume import dir ${folder}/cd.iso cd`);
  for (const [name, suffix] of [
    ['disk', ''],
    ['cd', '.iso'],
  ] as const) {
    incus.ok(`backup create offsite --volume dir/${name}`);
    incus.ok(`backup restore offsite --volume dir/${name} ${name}2`);
    const [before, after] = [name, `${name}2`].map((one) => readFileSync(inPool('dir', `custom/default_${one}${suffix}/root.img`)));
    expect(after?.equals(before!)).toBe(true);
    for (const one of [name, `${name}2`]) incus.ok('storage volume delete dir', one);
  }
});

testUnless(whyNoBtrfs())('on btrfs a container is read from a snapshot, which leaves nothing behind', async () => {
  incus.ok('storage create fast btrfs size=256MiB');
  incus.ok('launch bb c1 --storage fast');
  execFileSync('btrfs', ['subvolume', 'create', inPool('fast', 'containers/c1/rootfs/nested')]);
  writeFileSync(inPool('fast', 'containers/c1/rootfs/nested/file'), 'inside');
  const subvolumes = (): string =>
    execFileSync('btrfs', ['subvolume', 'list', inPool('fast')], { encoding: 'utf8' }).replace(/ gen \d+/g, '');
  const before = subvolumes();
  for (let round = 0; round < 2; round++) incus.ok('backup create offsite c1');
  expect(incus.backups('offsite', 'c1')[1]?.added).toBeLessThan(10_000);
  await until(() => subvolumes() === before, 30_000, 'the snapshots to go');
  for (const pool of ['fast', 'dir']) {
    incus.ok(`backup restore offsite c1 in-${pool} --storage ${pool}`);
    incus.ok(`start in-${pool}`);
    expect(guest(`in-${pool}`, 'cat /nested/file')).toBe('inside');
  }
});

test('on dir, what a running container writes to a mapped file during the first pass is in the backup', async () => {
  incus.ok('launch bb mapped');
  incus.ok('backup repository set offsite limits.upload=1MiB');
  const root = inPool('dir', 'containers/mapped/rootfs');
  writeFileSync(join(root, 'a-database'), Buffer.alloc(4096, ' '));
  writeFileSync(join(root, 'slow'), randomBytes(8 * MIB));
  const script = `import mmap, sys\nf = open('a-database', 'r+b'); m = mmap.mmap(f.fileno(), 0)\nwhile line := sys.stdin.readline(): m[:4] = line.encode(); print(flush=True)`;
  const writer = spawn('python3', ['-c', script], { cwd: root, stdio: ['pipe', 'pipe', 'inherit'] });
  const write = (text: string): Promise<unknown> => (writer.stdin.write(`${text}\n`), once(writer.stdout, 'data'));
  const has = (directory: string): boolean =>
    readdirSync(join(folder, 'offsite', directory), { recursive: true }).some((name) => name.includes('-tmp-'));
  try {
    await write('one');
    const backup = incus.daemon.incusInBackground(['backup', 'create', 'offsite', 'mapped']);
    await until(() => has('data'), 60_000, 'the first pass to upload');
    await write('two');
    expect(await backup).toBe(0);
  } finally {
    writer.stdin.end();
  }
  expect(incus.ok('backup file pull offsite mapped /a-database -').trim()).toBe('two');

  // The backup that the next one would build on is gone.
  incus.ok('backup repository unset offsite limits.upload');
  incus.ok('backup delete offsite', incus.backups('offsite', 'mapped')[0]?.id ?? '');
  incus.ok('backup prune offsite');
  incus.ok('backup create offsite mapped');
  incus.ok(`backup file pull offsite mapped / ${folder}/all.tar`);
  expect(execFileSync('tar', ['tf', join(folder, 'all.tar')], { encoding: 'utf8' })).toContain('slow');
});
