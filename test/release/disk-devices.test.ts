/** tmpfs disks, `initial.copy`, rebuilds, options of btrfs and I/O limits, with real containers. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, jest, test } from '@jest/globals';
import { BackupCommands } from '../fixtures/backup-commands.js';
import { whyNoBtrfs } from '../fixtures/btrfs.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { testUnless } from '../fixtures/skip.js';

jest.setTimeout(300_000);

const folder = mkdtempSync(join(tmpdir(), 'incus-ts-disk-devices-'));
let incus: BackupCommands;
const guest = (script: string): string => incus.ok('exec c -- sh -ec', script).trim();
const rootfs = (...path: readonly string[]): string => join(incus.daemon.dir, 'containers', 'c', 'rootfs', ...path);
const volume = (name: string, pool = 'dir'): string => join(incus.daemon.dir, 'storage-pools', pool, 'custom', `default_${name}`);
const withBtrfs = testUnless(whyNoBtrfs());

beforeAll(async () => {
  incus = new BackupCommands(await TestDaemon.start({ name: 'disk-devices' }));
  incus.ok('storage create dir dir');
  if (whyNoBtrfs() === undefined) incus.ok('storage create fast btrfs size=1GiB', 'btrfs.create_options=--nodesize 8192');
  incus.ok('image import --alias bb', (await busyboxImage(join(folder, 'image'))).metadataPath);
  incus.ok('profile device add default root disk path=/ pool=dir');
});
beforeEach(() => {
  incus.ok('init bb c');
  mkdirSync(rootfs('srv/app/sub'), { recursive: true });
  writeFileSync(rootfs('srv/app/sub/file'), 'from the image');
  execFileSync('sh', ['-c', 'chown -R 70:71 app && chmod 750 app'], { cwd: rootfs('srv') });
});
afterEach(() => void incus.ok('delete --force c'));
afterAll(async () => {
  await incus.daemon.dispose();
  rmSync(folder, { recursive: true });
});

test('a tmpfs has its size and owner, is hotplugged, and keeps its files when its options change', () => {
  incus.ok('config device add c a disk source=tmpfs: path=/a size=1MiB initial.uid=5 initial.gid=6 initial.mode=0750');
  incus.ok('start c');
  incus.ok('config device add c b disk source=tmpfs: path=/b');
  expect(guest('stat -f -c %T /a /b; stat -c "%u %g %a" /a /b')).toBe('tmpfs\ntmpfs\n5 6 750\n0 0 1777');
  expect(guest('echo kept >/a/file; dd if=/dev/zero of=/a/large bs=1M count=2 2>&1 || true')).toContain('No space left');
  incus.ok('config device set c a size=4MiB');
  expect(guest('cat /a/file')).toBe('kept');
  incus.ok('restart --force c');
  expect(guest('dd if=/dev/zero of=/a/large bs=1M count=2 2>/dev/null; ls /a')).toBe('large');
  expect(readFileSync('/proc/self/mountinfo', 'utf8')).not.toContain(join(incus.daemon.dir, 'devices'));
});

test.each([false, true])('an overlay shows the files of the container and forgets its changes (privileged: %s)', (privileged) => {
  incus.ok(`config set c security.privileged=${privileged}`);
  incus.ok('config device add c a disk source=tmpfs-overlay: path=/srv/app');
  incus.ok('config device add c b disk source=tmpfs-overlay: path=/missing');
  incus.ok('start c');
  expect(guest('cd /srv/app; stat -c "%u %g %a" .; echo ! >>sub/file; stat -c %u sub/file; cat sub/file')).toBe(
    '70 71 750\n70\nfrom the image!',
  );
  expect(guest('cd /srv/app; rm -r sub; mkdir sub; ls sub; touch /missing/file')).toBe('');
  incus.ok('restart --force c');
  expect(guest('ls /missing; cat /srv/app/sub/file')).toBe('from the image');
});

test('a user of the host cannot reach a volume in which a container has put a set-user-ID program', () => {
  incus.ok('storage volume create dir tools initial.mode=0755');
  incus.ok('config device add c a disk pool=dir source=tools path=/a');
  // The stage has the volume, and exists only during a start.
  const [stage, seen] = [join(incus.daemon.dir, 'devices/c/stage'), join(incus.daemon.dir, 'stage-seen')];
  incus.daemon.ok(['config', 'set', 'c', `raw.lxc=lxc.hook.start-host = sh -c 'stat -c "%u %a" ${stage} >${seen}'`]);
  incus.ok('start c');
  incus.ok('config unset c raw.lxc');
  guest('cp /bin/busybox /a; chmod 4755 /a/busybox');
  expect(statSync(join(volume('tools'), 'busybox'))).toMatchObject({ uid: 0, mode: 0o104755 });
  expect(() => execFileSync('stat', [`${volume('tools')}/.`], { uid: 65_534, gid: 65_534, stdio: 'pipe' })).toThrow('Permission denied');
  // The container's root can be a user of the host, and must not write where the daemon does.
  expect(readFileSync(seen, 'utf8')).toBe('0 710\n');
  expect(readFileSync('/proc/self/mountinfo', 'utf8')).not.toContain(join(incus.daemon.dir, 'devices'));
});

test('a restricted project may have a tmpfs, unless it blocks disks', () => {
  incus.ok('project create tenant -c restricted=true');
  incus.ok('profile device add default a disk source=tmpfs: path=/a --project tenant');
  expect(incus.refused('project set tenant restricted.devices.disk=block')).toContain('Disk devices are forbidden');
});

test.each([true, false])('volumes fit the running container after security.privileged=%s is reversed', (privileged) => {
  for (const name of ['early', 'late']) incus.ok(`storage volume create dir ${name}-${privileged}`);
  incus.ok(`config set c security.privileged=${privileged}`);
  incus.ok(`config device add c early disk pool=dir source=early-${privileged} path=/early`);
  incus.ok('start c');
  incus.ok(`config set c security.privileged=${!privileged}`);
  incus.ok(`config device add c late disk pool=dir source=late-${privileged} path=/late`);
  const owners = 'touch /early/file /late/file; stat -c %u /early/file /late/file';
  expect(guest(owners)).toBe('0\n0');
  incus.ok('restart --force c');
  expect(guest(owners)).toBe('0\n0');
});

test('initial.copy fills an empty volume once, and again after a rebuild', () => {
  incus.ok('storage volume create dir once');
  incus.ok('config device add c a disk pool=dir source=once path=/srv/app initial.copy=true');
  incus.ok('start c');
  expect(guest('cd /srv/app; stat -c "%u %g %a" .; stat -c %u sub/file; ls -A; rm -r sub')).toBe('70 71 750\n70\nsub');
  incus.ok('restart --force c');
  expect(guest('ls -A /srv/app')).toBe('');
  incus.ok('stop --force c');
  incus.ok('storage volume rebuild dir once');
  incus.ok('start c');
  expect(guest('cat /srv/app/sub/file')).toBe('from the image');
});

test('initial.copy leaves a volume with files alone, and fills an unmapped one and a new subdirectory of a running container', () => {
  for (const name of ['used', 'unmapped security.unmapped=true', 'parts']) incus.ok(`storage volume create dir ${name}`);
  writeFileSync(join(volume('used'), 'own'), '');
  incus.ok('start c');
  const shown = ['used', 'unmapped', 'parts/a/b initial.uid=9'].map((source) => {
    incus.ok(`config device add c a disk pool=dir path=/srv/app initial.copy=true source=${source}`);
    const files = guest('cd /srv/app; stat -c "%n %u" . *');
    incus.ok('config device remove c a');
    return files;
  });
  expect(shown).toEqual(['. 0\nown 0', '. 70\nsub 70', '. 9\nsub 70']);
  expect(statSync(join(volume('unmapped'), 'sub')).uid).toBeGreaterThan(65_536);
  incus.ok('config device add c a disk pool=dir path=/new source=parts/new initial.uid=123 initial.gid=456 initial.mode=0777');
  expect(guest('stat -c "%u %g %a" /new')).toBe('123 456 777');
});

test('initial.copy resolves links inside the container, and discards or finishes an interrupted copy', () => {
  symlinkSync('/srv/app', rootfs('link'));
  for (const name of ['partial', 'complete']) {
    incus.ok(`storage volume create dir ${name}`);
    mkdirSync(join(volume(name), `.incus-copy.${name}`));
    writeFileSync(join(volume(name), `.incus-copy.${name}`, 'second'), '');
  }
  writeFileSync(join(volume('complete'), 'first'), '');
  incus.ok('config device add c a disk pool=dir source=partial path=/link initial.copy=true');
  incus.ok('config device add c b disk pool=dir source=complete path=/b initial.copy=true');
  incus.ok('start c');
  expect([readdirSync(volume('partial')), readdirSync(volume('complete'))]).toEqual([['sub'], ['first', 'second']]);
});

withBtrfs('a copy that exceeds the quota fails the start and leaves the volume empty; a rebuild keeps the quota', () => {
  incus.ok('storage volume create fast small size=2MiB');
  incus.ok('storage volume rebuild fast small');
  execFileSync('dd', ['if=/dev/urandom', `of=${rootfs('srv/app/large')}`, 'bs=1M', 'count=8', 'status=none']);
  incus.ok('config device add c a disk pool=fast source=small path=/srv/app initial.copy=true');
  expect(incus.refused('start c')).toMatch(/volume of device "a".*quota exceeded/i);
  expect(readdirSync(volume('small', 'fast'))).toEqual([]);
  incus.ok('storage volume create fast disk --type=block size=8MiB');
  writeFileSync(join(volume('disk', 'fast'), 'root.img'), 'data', { flag: 'r+' });
  incus.ok('storage volume rebuild fast disk');
  expect(readFileSync(join(volume('disk', 'fast'), 'root.img')).equals(Buffer.alloc(8 * 1024 ** 2))).toBe(true);
});

withBtrfs('a pool gets its mkfs options, and a compressed volume can leave btrfs', () => {
  const image = join(incus.daemon.dir, 'disks', 'fast.img');
  expect(execFileSync('btrfs', ['inspect-internal', 'dump-super', image], { encoding: 'utf8' })).toMatch(/^nodesize\s+8192$/m);
  const compression = (path: string): string =>
    execFileSync('btrfs', ['property', 'get', path, 'compression'], { encoding: 'utf8' }).trim();
  expect(incus.refused('storage volume create fast packed btrfs.compression=gzip')).toContain('Unsupported compression algorithm');
  incus.ok('storage volume create fast packed btrfs.compression=zstd');
  writeFileSync(join(volume('packed', 'fast'), 'file'), 'text');
  expect(compression(join(volume('packed', 'fast'), 'file'))).toBe('compression=zstd');
  incus.ok('storage volume copy fast/packed dir/copied');
  incus.ok(`storage volume export fast packed ${folder}/packed.tar.gz`);
  incus.ok(`storage volume import dir ${folder}/packed.tar.gz imported`);
  for (const name of ['copied', 'imported']) expect(readFileSync(join(volume(name), 'file'), 'utf8')).toBe('text');
  incus.ok('storage volume unset fast packed btrfs.compression');
  expect(compression(volume('packed', 'fast'))).toBe('');
});

withBtrfs("a container gets its compression, and the pool's copy of its image can be deleted", () => {
  incus.ok('init bb packed --storage fast -d root,initial.btrfs.compression=lzo');
  const pool = join(incus.daemon.dir, 'storage-pools', 'fast');
  expect(execFileSync('btrfs', ['property', 'get', join(pool, 'containers/packed/rootfs'), 'compression']).toString()).toContain('lzo');
  const [fingerprint] = readdirSync(join(pool, 'images'));
  incus.ok(`storage volume delete fast image/${fingerprint}`);
  expect([readdirSync(join(pool, 'images')), incus.ok('storage volume list fast type=image --format csv')]).toEqual([[], '']);
  incus.ok('start packed');
  incus.ok('delete --force packed');
  incus.ok('init bb again --storage fast');
  incus.ok('delete again');
});

test('a unix-block device gets a limit of bytes and one of operations at once', () => {
  const image = join(folder, 'disk.img');
  writeFileSync(image, Buffer.alloc(4096));
  const loop = execFileSync('losetup', ['--show', '-f', image], { encoding: 'utf8' }).trim();
  try {
    incus.ok('start c');
    incus.ok(`config device add c a unix-block source=${loop} limits.read=1MiB,300iops`);
    const { pid } = JSON.parse(incus.ok('query /1.0/instances/c/state')) as { pid: number };
    const groups = readFileSync(`/proc/${pid}/cgroup`, 'utf8');
    const legacy = /:blkio:(.*)/.exec(groups)?.[1];
    const files =
      legacy === undefined
        ? [`/sys/fs/cgroup${/^0::(.*lxc\.payload[^/\n]*)/m.exec(groups)?.[1]}/io.max`]
        : ['bps', 'iops'].map((kind) => `/sys/fs/cgroup/blkio${legacy}/blkio.throttle.read_${kind}_device`);
    const limits = (): string =>
      files
        .filter(existsSync)
        .map((file) => readFileSync(file, 'utf8'))
        .join('');
    expect(limits()).toMatch(/^7:\d+ .*1048576.*300/s);
    incus.ok('config device remove c a');
    expect(limits()).toBe('');
  } finally {
    execFileSync('losetup', ['-d', loop]);
  }
});
