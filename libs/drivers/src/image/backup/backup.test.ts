import { execFileSync } from 'node:child_process';
import {
  linkSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { describeUnless, lacks } from '../../../../../test/fixtures/skip.js';
import {
  type BackupConfig,
  backupConfigYaml,
  DESCRIPTION_BYTES_MAX,
  type BackupIndex,
  backupIndexYaml,
  parseBackupConfig,
  parseBackupIndex,
} from '../../documents/backup-index.js';
import { packBackup } from './backup-pack.js';
import { fileDisk } from '../../disk/disk-file.js';
import { type BackupLayout, CONTAINER_LAYOUT, packedParts, treeOf, unpackParts } from './backup-layout.js';
import { readBackupIndex, unpackBackupTree } from './backup-unpack.js';
import { encodeEntry, endOfArchive, padding, type TarEntry } from '../archive/tar-format.js';

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'incus-ts-backup-'));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const INSTANCE = {
  architecture: 'x86_64',
  config: { 'user.yes': 'yes', 'user.number': '0o14', 'user.lines': 'a\nb: c\n', 'volatile.uuid': '1' },
  devices: {},
  ephemeral: false,
  profiles: ['default'],
  stateful: false,
  description: '',
  created_at: '2026-01-02T03:04:05.678Z',
  expanded_config: {},
  expanded_devices: { root: { type: 'disk', path: '/', pool: 'p' } },
  name: 'c1',
  status: 'Stopped',
  status_code: 102,
  last_used_at: '1970-01-01T00:00:00Z',
  location: 'none',
  type: 'container',
  project: 'default',
};
const SNAPSHOT = {
  expires_at: '2100-01-01T00:00:00Z',
  architecture: 'x86_64',
  config: { 'user.a': 'b' },
  created_at: '2026-01-01T00:00:00Z',
  description: '',
  devices: {},
  ephemeral: false,
  expanded_config: {},
  expanded_devices: {},
  last_used_at: '0001-01-01T00:00:00Z',
  name: 's0',
  profiles: ['default'],
  stateful: false,
  size: -1,
};
const CONFIG: BackupConfig = {
  container: INSTANCE,
  snapshots: [SNAPSHOT],
  pool: { config: {}, description: '', name: 'p', driver: 'dir', used_by: [], status: 'Created', locations: ['none'] },
  profiles: [],
  volume: {
    config: { 'user.v': 'w' },
    description: 'about',
    name: 'c1',
    type: 'container',
    used_by: [],
    location: 'none',
    content_type: 'filesystem',
    project: 'default',
    created_at: '2026-01-02T03:04:05Z',
  },
  volume_snapshots: [],
};
const INDEX: BackupIndex = {
  name: 'c1',
  backend: 'dir',
  pool: 'p',
  snapshots: ['s0'],
  type: 'container',
  optimized: false,
  config: CONFIG,
};

describe('the description', () => {
  test('has the fields of Incus in the same order, and can be read back', () => {
    const text = backupIndexYaml(INDEX);
    expect(Object.keys(parse(text) as object)).toEqual([
      'name',
      'backend',
      'pool',
      'snapshots',
      'optimized',
      'optimized_header',
      'type',
      'config',
    ]);
    const read = parseBackupIndex(text);
    expect(read).toMatchObject({ name: 'c1', backend: 'dir', pool: 'p', snapshots: ['s0'], optimized: false, type: 'container' });
    expect(read.config?.container).toMatchObject({ config: INSTANCE.config, profiles: ['default'], createdAt: INSTANCE.created_at });
    expect(read.config?.snapshots).toMatchObject([{ name: 's0', expiresAt: '2100-01-01T00:00:00Z', createdAt: '2026-01-01T00:00:00Z' }]);
    expect(read.config?.volume).toEqual({
      ...{ name: 'c1', type: 'container', contentType: 'filesystem', expiresAt: undefined },
      ...{ description: 'about', config: { 'user.v': 'w' }, createdAt: '2026-01-02T03:04:05Z' },
    });
    expect(parseBackupConfig(backupConfigYaml(CONFIG))?.container.name).toBe('c1');
  });

  test('omits the snapshot list when there are no snapshots', () => {
    const text = backupIndexYaml({ ...INDEX, snapshots: undefined, config: { ...CONFIG, snapshots: [] } });
    expect(text).not.toContain('snapshots');
  });

  test('as the stock daemon writes it is read as text, whatever values look like', () => {
    const read = parseBackupIndex(
      `name: c1\nbackend: dir\npool: p\noptimized: true\nconfig:\n  container:\n    config:\n      a: yes\n      b: "1"\n      c: 0x10\n      d: ""\n    ephemeral: true\n    created_at: 2026-11-22T03:56:09.666869381Z\n    devices: {}\n    profiles: []\n`,
    );
    expect(read).toMatchObject({ type: 'container', optimized: true });
    expect(read.config?.container).toMatchObject({
      config: { a: 'yes', b: '1', c: '0x10', d: '' },
      ephemeral: true,
      createdAt: '2026-11-22T03:56:09.666869381Z',
    });
  });

  test.each([
    ['a: [', 'Could not parse'],
    ['name: [a]', 'name'],
    ['a: *b', "line 1: unknown anchor 'b' referenced"],
    ['config:\n  container:\n    config:\n      __proto__: {}', '__proto__'],
  ])('%j is refused', (text, why) => {
    expect(() => parseBackupIndex(text)).toThrow(why);
  });
});

/** A volume with everything that is easily lost on the way. */
function makeVolume(name: string, note: string): string {
  const volume = join(folder, name);
  const root = join(volume, 'rootfs');
  mkdirSync(join(root, 'etc'), { recursive: true });
  writeFileSync(join(volume, 'metadata.yaml'), 'architecture: x86_64\n');
  writeFileSync(join(volume, 'backup.yaml'), 'stale');
  writeFileSync(join(root, 'backup.yaml'), 'mine');
  writeFileSync(join(root, 'etc', 'note'), note);
  linkSync(join(root, 'etc', 'note'), join(root, 'etc', 'same'));
  symlinkSync('/etc/passwd', join(root, 'absolute'));
  symlinkSync('../../..', join(root, 'upwards'));
  writeFileSync(join(root, 'a b,c&d\\e*[x]$^.'), '');
  writeFileSync(join(root, 'n'.repeat(200)), '');
  writeFileSync(join(root, 'sparse'), 'x');
  truncateSync(join(root, 'sparse'), 8 * 1024 * 1024);
  return volume;
}

async function pack(compression: string): Promise<string> {
  const target = join(folder, 'backup');
  await packBackup({
    index: backupIndexYaml(INDEX),
    config: backupConfigYaml(CONFIG),
    // Names that mean something in expressions, and one that is the beginning of another.
    trees: [
      { path: makeVolume('c1.snap[0]', 'before'), name: treeOf(CONTAINER_LAYOUT, 's0') },
      { path: makeVolume('c1', 'now'), name: treeOf(CONTAINER_LAYOUT) },
    ],
    compression,
    target,
  });
  return target;
}

describeUnless(lacks('xz', 'zstd')).each(['none', 'gzip', 'xz -1', 'zstd'])('a backup packed with %s', (compression) => {
  test('starts with its index and comes back as it was', async () => {
    const file = await pack(compression);
    const listed = execFileSync('tar', ['tf', file], { encoding: 'utf8' }).split('\n');
    expect(listed.slice(0, 2)).toEqual(['backup/index.yaml', 'backup/snapshots/s0/']);
    expect(listed.filter((name) => name.endsWith('backup.yaml'))).toEqual([
      'backup/snapshots/s0/rootfs/backup.yaml',
      'backup/snapshots/s0/backup.yaml',
      'backup/container/rootfs/backup.yaml',
      'backup/container/backup.yaml',
    ]);
    expect((await readBackupIndex(file)).config.container.name).toBe('c1');
    for (const [tree, note] of [
      [treeOf(CONTAINER_LAYOUT), 'now'],
      [treeOf(CONTAINER_LAYOUT, 's0'), 'before'],
    ] as const) {
      const directory = mkdtempSync(join(folder, 'out-'));
      await unpackBackupTree(file, tree, directory);
      expect(readdirSync(directory).sort()).toEqual(['metadata.yaml', 'rootfs']);
      const root = join(directory, 'rootfs');
      expect(readdirSync(root).sort()).toEqual(readdirSync(join(folder, 'c1', 'rootfs')).sort());
      expect(readFileSync(join(root, 'etc', 'same'), 'utf8')).toBe(note);
      expect(lstatSync(join(root, 'etc', 'same')).ino).toBe(lstatSync(join(root, 'etc', 'note')).ino);
      expect([readlinkSync(join(root, 'absolute')), readlinkSync(join(root, 'upwards'))]).toEqual(['/etc/passwd', '../../..']);
      const sparse = lstatSync(join(root, 'sparse'));
      expect([sparse.size, sparse.blocks < 1000]).toEqual([8 * 1024 * 1024, true]);
    }
  });
});

test('a disk lies beside the files of its volume', async () => {
  const layout: BackupLayout = { volume: 'backup/vm', snapshots: 'backup/vm-snapshots', files: 'volume', hasDisk: true };
  const volumeOf = (name: string): string => {
    const directory = mkdtempSync(join(folder, name));
    writeFileSync(join(directory, 'metadata.yaml'), 'files');
    writeFileSync(join(directory, 'root.img'), 'disk');
    return directory;
  };
  const target = join(folder, 'backup');
  const trees = [...(await packedParts(layout, volumeOf('s0-'), 's0')), ...(await packedParts(layout, volumeOf('vm-')))];
  await packBackup({ index: backupIndexYaml(INDEX), config: backupConfigYaml(CONFIG), trees, compression: 'none', target });
  expect(execFileSync('tar', ['tf', target], { encoding: 'utf8' }).trim().split('\n')).toEqual([
    'backup/index.yaml',
    'backup/vm-snapshots/s0.img',
    'backup/vm-snapshots/s0/',
    'backup/vm-snapshots/s0/metadata.yaml',
    'backup/vm.img',
    'backup/vm/',
    'backup/vm/metadata.yaml',
    'backup/vm/backup.yaml',
  ]);
  const out = mkdtempSync(join(folder, 'out-'));
  await unpackParts(target, layout, 's0', { directory: out, disk: fileDisk(out) }, new AbortController().signal);
  expect(readdirSync(out).map((name) => [name, readFileSync(join(out, name), 'utf8')])).toEqual([
    ['metadata.yaml', 'files'],
    ['root.img', 'disk'],
  ]);
});

test('a disk that is a device goes into the archive with its content', async () => {
  const directory = mkdtempSync(join(folder, 'device-'));
  writeFileSync(join(directory, 'metadata.yaml'), 'files');
  const device = join(folder, 'stands-for-a-device');
  writeFileSync(device, Buffer.alloc(32 * 1024 * 1024 + 7, 'disk'));
  const target = join(folder, 'with-device');
  const trees = [
    { path: device, name: 'backup/vm.img', isDevice: true },
    { path: directory, name: 'backup/vm' },
  ];
  await packBackup({ index: backupIndexYaml(INDEX), config: backupConfigYaml(CONFIG), trees, compression: 'gzip', target });
  const out = mkdtempSync(join(folder, 'out-'));
  const layout: BackupLayout = { volume: 'backup/vm', snapshots: 'backup/vm-snapshots', files: 'volume', hasDisk: true };
  await unpackParts(target, layout, undefined, { directory: out, disk: fileDisk(out) }, new AbortController().signal);
  expect(readdirSync(out).sort()).toEqual(['metadata.yaml', 'root.img']);
  expect(readFileSync(join(out, 'root.img')).equals(readFileSync(device))).toBe(true);

  // As on pools whose disks are devices: the content is written to what is there.
  const disk = { ...fileDisk(mkdtempSync(join(folder, 'pool-'))), file: undefined };
  await unpackParts(target, layout, undefined, { directory: mkdtempSync(join(folder, 'out-')), disk }, new AbortController().signal);
  expect(readFileSync(await disk.fit(32 * 1024 * 1024 + 7)).equals(readFileSync(device))).toBe(true);
});

const ENTRY: TarEntry = {
  kind: 'file',
  name: '',
  linkName: '',
  mode: 0o644,
  uid: 0,
  gid: 0,
  mtime: '0',
  storedBytes: 0,
  deviceMajor: 0,
  deviceMinor: 0,
  xattrs: new Map(),
  sparse: undefined,
};

/** A malicious archive with these entries. */
function archive(entries: readonly (Partial<TarEntry> & { readonly content?: string })[]): string {
  const file = join(folder, 'hostile');
  const parts = entries.flatMap(({ content = '', ...entry }) => {
    const body = Buffer.from(content);
    return [encodeEntry({ ...ENTRY, ...entry, storedBytes: body.length }), body, padding(body.length)];
  });
  writeFileSync(file, Buffer.concat([...parts, endOfArchive()]));
  return file;
}

describe('a hostile archive', () => {
  const out = (): string => mkdtempSync(join(folder, 'out-'));

  test.each([
    ['climbs out of its tree', [{ name: 'backup/container/../../../x', content: 'x' }], 'points upwards'],
    [
      'writes through a link',
      [
        { name: 'backup/container/rootfs/a', kind: 'symlink', linkName: '/tmp' },
        { name: 'backup/container/rootfs/a/b', content: 'x' },
      ],
      'is below a link',
    ],
    [
      'links to another tree',
      [{ name: 'backup/container/rootfs/a', kind: 'hardlink', linkName: 'backup/snapshots/s0/rootfs/a' }],
      'links out of its tree',
    ],
    ['links to the host', [{ name: 'backup/container/rootfs/a', kind: 'hardlink', linkName: '/etc/passwd' }], 'links out of its tree'],
    ['makes the metadata a link', [{ name: 'backup/container/metadata.yaml', kind: 'symlink', linkName: '/etc/passwd' }], 'is not a file'],
    ['has nothing of it', [{ name: 'backup/index.yaml', content: 'name: x' }], 'Backup is missing "backup/container"'],
  ] as const)('%s', async (_what, entries, why) => {
    await expect(unpackBackupTree(archive(entries), treeOf(CONTAINER_LAYOUT), out())).rejects.toThrow(why);
  });

  test('leaves nothing beside the root file system', async () => {
    const file = archive([
      { name: 'backup/container/rootfs', kind: 'directory', mode: 0o755 },
      { name: 'backup/container/backup.yaml', content: 'x' },
      { name: 'backup/container/evil', content: 'x' },
      { name: 'backup/container/rootfs/sda', kind: 'block', deviceMajor: 8 },
      { name: 'elsewhere', content: 'x' },
    ]);
    const directory = out();
    await unpackBackupTree(file, treeOf(CONTAINER_LAYOUT), directory);
    expect([readdirSync(directory), readdirSync(join(directory, 'rootfs'))]).toEqual([['rootfs'], []]);
  });

  test.each(['snapshots', 'volume_snapshots'])('with a null among its %s is refused', async (list) => {
    const content = `name: c\ntype: container\nconfig:\n  container: {name: c}\n  ${list}: [null]\n`;
    await expect(readBackupIndex(archive([{ name: 'backup/index.yaml', content }]))).rejects.toMatchObject({ kind: 'invalid' });
  });

  test.each([
    [[{ name: 'other', content: 'x' }], 'Backup is missing at "backup/index.yaml"'],
    [[{ name: 'backup/index.yaml', content: 'name: x' }], 'Backup file is missing required information'],
    [[{ name: 'backup/index.yaml', content: `name: ${'x'.repeat(DESCRIPTION_BYTES_MAX)}` }], 'backup/index.yaml is too large'],
    [[{ name: 'backup/index.yaml', kind: 'symlink', linkName: '/etc/passwd' }], 'Backup is missing at "backup/index.yaml"'],
  ] as const)('does not describe itself', async (entries, why) => {
    await expect(readBackupIndex(archive(entries))).rejects.toThrow(why);
  });
});
