import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { IncusClient } from '@incus/client/incus-client.js';
import { SftpClient } from '@incus/client/sftp-client.js';
import { UnixTransport } from '@incus/client/unix-transport.js';
import { loopDevicesOf, whyNoBtrfs } from '../fixtures/btrfs.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { describeUnless } from '../fixtures/skip.js';

/** Containers on btrfs pools, through the whole daemon: sizes, snapshots, copies, backups, a crash. Needs root and LXC. */

jest.setTimeout(240_000);
const reason = whyNoBtrfs();
const onBtrfs = describeUnless(reason);

let work: string;
let daemon: TestDaemon;
const inPool = (path: string): string => join(daemon.dir, 'storage-pools/p1', path);
const query = (path: string): Record<string, never> => JSON.parse(daemon.ok(['query', path])) as Record<string, never>;
const writes = (name: string, mib: number): string => {
  const result = daemon.incus(['exec', name, '--', 'dd', 'if=/dev/zero', 'of=/root/big', 'bs=1M', `count=${mib}`]);
  return result.status === 0 ? 'fits' : result.stderr;
};
const subvolumes = (): string[] =>
  execFileSync('btrfs', ['subvolume', 'list', inPool('')], { encoding: 'utf8' })
    .split('\n')
    .flatMap((line) => line.split(' path ')[1] ?? [])
    .sort();

onBtrfs('containers on btrfs', () => {
  beforeAll(async () => {
    work = mkdtempSync(join(tmpdir(), 'incus-ts-onbtrfs-'));
    const image = await busyboxImage(join(work, 'image'));
    daemon = await TestDaemon.start({ name: 'onbtrfs' });
    daemon.ok(['storage', 'create', 'p1', 'btrfs', 'size=512MiB']);
    daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=p1']);
    daemon.ok(['image', 'import', image.metadataPath, '--alias', 'bb']);
  });

  afterAll(async () => {
    await daemon.dispose();
    expect([existsSync(daemon.dir), loopDevicesOf(daemon.dir)]).toEqual([false, []]);
    rmSync(work, { recursive: true, force: true });
  });

  test('the server tells of the driver, the pool of its file and its users', () => {
    const { environment } = query('/1.0') as unknown as { environment: { storage_supported_drivers: { Name: string }[]; storage: string } };
    expect(environment.storage_supported_drivers.map((driver) => driver.Name)).toContain('btrfs');
    expect(environment.storage).toBe('btrfs');
    expect(query('/1.0/storage-pools/p1').config).toEqual({ size: '512MiB', source: join(daemon.dir, 'disks/p1.img') });
    expect(statSync(join(daemon.dir, 'disks/p1.img')).size).toBe(512 * 1024 ** 2);
  });

  test('an image is unpacked once, shown as a volume, and goes with the image', () => {
    daemon.ok(['launch', 'bb', 'c1', '-d', 'root,size=50MiB']);
    daemon.ok(['project', 'create', 'other', '-c', 'features.images=false', '-c', 'features.profiles=false']);
    daemon.ok(['launch', 'bb', 'c1', '--project', 'other']);
    const images = readdirSync(inPool('images'));
    expect(images).toHaveLength(1);
    expect(daemon.ok(['storage', 'volume', 'list', 'p1', '--format', 'csv', '-c', 'tn'])).toContain(`image,${images[0]}`);
    expect(query('/1.0/storage-pools/p1').used_by).toContain(`/1.0/images/${images[0]}`);
    expect(readdirSync(inPool('containers')).sort()).toEqual(['c1', 'other_c1']);
    daemon.ok(['delete', '--force', 'c1', '--project', 'other']);
    daemon.ok(['project', 'delete', 'other']);
  });

  test('the size of the root disk is kept to, also after it was changed and after a restore', () => {
    expect(writes('c1', 80)).toContain('Disk quota exceeded');
    daemon.ok(['exec', 'c1', '--', 'rm', '/root/big']);
    daemon.ok(['snapshot', 'create', 'c1', 'before']);
    daemon.ok(['config', 'device', 'set', 'c1', 'root', 'size=100MiB']);
    expect(writes('c1', 80)).toBe('fits');
    const { disk } = query('/1.0/instances/c1/state') as unknown as { disk: Record<string, { total: number; usage: number }> };
    expect(disk['root']?.total).toBe(100 * 1024 ** 2);
    daemon.ok(['snapshot', 'restore', 'c1', 'before']);
    expect(writes('c1', 80)).toContain('Disk quota exceeded');
    daemon.ok(['exec', 'c1', '--', 'rm', '/root/big']);
  });

  test('custom volumes have a size that can be changed', () => {
    daemon.ok(['storage', 'volume', 'create', 'p1', 'v1', 'size=10MiB']);
    execFileSync('dd', ['if=/dev/zero', `of=${inPool('custom/default_v1/small')}`, 'bs=1M', 'count=8', 'conv=fsync'], { stdio: 'ignore' });
    const fill = (): unknown =>
      execFileSync('dd', ['if=/dev/zero', `of=${inPool('custom/default_v1/large')}`, 'bs=1M', 'count=8', 'conv=fsync'], { stdio: 'pipe' });
    expect(fill).toThrow('Disk quota exceeded');
    daemon.ok(['storage', 'volume', 'set', 'p1', 'v1', 'size=30MiB']);
    expect(fill).not.toThrow();
    daemon.ok(['storage', 'volume', 'delete', 'p1', 'v1']);
  });

  test("the manual's filter keeps a container from creating subvolumes, which its size would not count", () => {
    const manual = readFileSync(join(import.meta.dirname, '../../docs/storage/storage.md'), 'utf8');
    const filter = execFileSync('sh', ['-c', /security\.syscalls\.deny="\$\((.*)\)"/.exec(manual)?.[1] ?? ''], { encoding: 'utf8' });
    const tools = join(daemon.dir, 'tools');
    execFileSync('sh', ['-ec', 'mkdir -m 755 "$0"; btrfs=$(command -v btrfs); cp -L $btrfs $(ldd $btrfs | grep -o "/[^ ]*") "$0"', tools]);
    const errorOf = (args: string): string =>
      daemon.incus(['exec', 'subvolumes', '--', 'sh', '-c', `/tools/ld-*.so* --library-path /tools /tools/btrfs subvolume ${args}`]).stderr;
    daemon.ok(['launch', 'bb', 'subvolumes']);
    daemon.ok(['config', 'device', 'add', 'subvolumes', 'tools', 'disk', `source=${tools}`, 'path=/tools']);
    expect(errorOf('create /root/allowed')).toBe('');

    daemon.ok(['config', 'set', 'subvolumes', `security.syscalls.deny=${filter}`]);
    daemon.ok(['restart', '--force', 'subvolumes']);
    for (const args of ['create /root/new', 'create -i 1/1 /root/new', 'snapshot /root/allowed /root/new'])
      expect(errorOf(args)).toContain('Inappropriate ioctl');
    daemon.ok(['delete', '--force', 'subvolumes']);
  });

  test('files of custom volumes are reached without a container, and nothing else through them', async () => {
    const file = (...args: string[]): string => daemon.ok(['storage', 'volume', 'file', ...args], { client: 'ours' });
    const secret = join(work, 'secret');
    writeFileSync(secret, 'of the host');
    daemon.ok(['storage', 'volume', 'create', 'p1', 'files']);
    file('push', '-p', '--uid', '1000', secret, 'p1', 'files/a/b');
    execFileSync('ln', ['-s', secret, inPool('custom/default_files/out')]);
    execFileSync('mknod', [inPool('custom/default_files/null'), 'c', '1', '3']);
    daemon.ok(['storage', 'volume', 'snapshot', 'create', 'p1', 'files', 's']);
    expect([file('pull', 'p1', 'files/a/b', '-'), statSync(inPool('custom/default_files/a/b')).uid]).toEqual(['of the host', 1000]);
    for (const path of ['files/out/x', 'files/null'])
      expect(daemon.incus(['storage', 'volume', 'file', 'push', secret, 'p1', path], { client: 'ours' }).status).not.toBe(0);
    const client = new IncusClient(new UnixTransport(join(daemon.dir, 'unix.socket')));
    const [now, then] = [await SftpClient.ofVolume(client, 'p1', 'files'), await SftpClient.ofVolume(client, 'p1', 'files/s')];
    // Through the link, to what is called so inside.
    await expect(now.stat('/out')).rejects.toThrow();
    await expect(then.remove('/a/b')).rejects.toThrow('read-only');
    // Users of the host may pass through to it, and the file may be root's.
    await now.setStat('/a/b', { mode: 0o4755 });
    expect(statSync(inPool('custom/default_files/a/b')).mode & 0o7777).toBe(0o755);
    // What serves a tree does not outlive it, nor keep its pool busy (which the last test removes).
    file('delete', '-f', 'p1', 'files/a');
    daemon.ok(['storage', 'volume', 'snapshot', 'restore', 'p1', 'files', 's']);
    await expect(now.stat('/')).rejects.toThrow();
    expect(file('pull', 'p1', 'files/a/b', '-')).toBe('of the host');
    daemon.ok(['storage', 'volume', 'delete', 'p1', 'files']);
    await expect(then.stat('/')).rejects.toThrow();
  });

  test('copies, snapshots, renames and backups keep what containers nest; everything goes again', () => {
    const root = inPool('containers/c1/rootfs');
    execFileSync('btrfs', ['subvolume', 'create', join(root, 'inner')]);
    daemon.ok(['exec', 'c1', '--', 'touch', '/inner/file']);
    daemon.ok(['snapshot', 'create', 'c1', 'nested']);
    daemon.ok(['copy', 'c1', 'c2']);
    daemon.ok(['rename', 'c2', 'c3']);
    const archive = join(work, 'c3.tar');
    daemon.ok(['export', 'c3', archive, '--optimized-storage', '--compression', 'none']);
    daemon.ok(['import', archive, 'c4']);
    daemon.ok(['storage', 'create', 'd1', 'dir']);
    daemon.ok(['copy', 'c4', 'c5', '--storage', 'd1']);
    daemon.ok(['copy', 'c5', 'c6', '--storage', 'p1']);
    for (const name of ['c3', 'c4', 'c5', 'c6']) {
      daemon.ok(['start', name]);
      daemon.ok(['exec', name, '--', 'stat', '/inner/file']);
      daemon.ok(['snapshot', 'restore', name, 'nested']);
      daemon.ok(['exec', name, '--', 'stat', '/inner/file']);
    }
    expect(subvolumes()).toContain('containers-snapshots/c4/nested/rootfs/inner');
    for (const name of ['c3', 'c4', 'c5', 'c6']) daemon.ok(['delete', '--force', name]);
    expect(subvolumes().filter((path) => /\/c[3-6](\/|$)/.test(path))).toEqual([]);
    daemon.ok(['storage', 'delete', 'd1']);
  });

  test('a crash leaves the container running, its pool mounted, and nothing half made', async () => {
    await daemon.crash();
    execFileSync('btrfs', ['subvolume', 'create', inPool('.staging/left')]);
    await daemon.launch();
    expect(daemon.ok(['list', '--format', 'csv', '--columns', 'ns'])).toBe('c1,RUNNING\n');
    expect([readdirSync(inPool('.staging')), loopDevicesOf(daemon.dir).length]).toEqual([[], 1]);
    expect(readFileSync('/proc/self/mountinfo', 'utf8').split(` ${inPool('')} `).length - 1).toBe(1);
  });

  test('the pool grows, and goes without a trace', () => {
    daemon.ok(['storage', 'set', 'p1', 'size', '600MiB']);
    const { space } = query('/1.0/storage-pools/p1/resources') as unknown as { space: { total: number } };
    expect(space.total).toBe(600 * 1024 ** 2);
    expect(daemon.incus(['storage', 'delete', 'p1']).stderr).toContain('The storage pool is currently in use');
    daemon.ok(['delete', '--force', 'c1']);
    daemon.ok(['image', 'delete', 'bb']);
    daemon.ok(['profile', 'device', 'remove', 'default', 'root']);
    expect(subvolumes()).toEqual([]);
    daemon.ok(['storage', 'delete', 'p1']);
    expect([readdirSync(join(daemon.dir, 'disks')), readdirSync(join(daemon.dir, 'storage-pools')), loopDevicesOf(daemon.dir)]).toEqual([
      [],
      [],
      [],
    ]);
  });
});
