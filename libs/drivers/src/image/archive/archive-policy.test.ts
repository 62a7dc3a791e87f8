import { describe, expect, test } from '@jest/globals';
import { ArchivePolicy, normalName, type ArchiveArea } from './archive-policy.js';
import type { TarEntry, TarKind } from './tar-format.js';

const entry = (name: string, kind: TarKind = 'file', more: Partial<TarEntry> = {}): TarEntry => ({
  kind,
  name,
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
  ...more,
});
const symlink = (name: string, linkName: string): TarEntry => entry(name, 'symlink', { linkName });
const hardlink = (name: string, linkName: string): TarEntry => entry(name, 'hardlink', { linkName });
const device = (name: string, major: number, minor: number): TarEntry =>
  entry(name, 'character', { deviceMajor: major, deviceMinor: minor });

const LIMITS = { bytesMax: 1000, entriesMax: 10 };

/** The names that pass, in order. */
function admitted(area: ArchiveArea, ...entries: readonly TarEntry[]): (string | undefined)[] {
  const policy = new ArchivePolicy(LIMITS);
  return entries.map((one) => policy.admit(one, area).at(-1)?.name);
}

describe('names', () => {
  test('are cut to what is below the target', () => {
    expect(normalName('./a//b/')).toBe('a/b');
    expect(normalName('/rootfs/etc/inittab')).toBe('rootfs/etc/inittab');
    expect(normalName('./')).toBe('');
    expect(normalName('...')).toBe('...');
  });

  test.each(['../x', 'a/../../x', 'a/..', '/..', 'a\0b'])('%j is refused', (name) => {
    expect(() => normalName(name)).toThrow('Unsafe entry');
  });
});

test('a harmless image is accepted, without its device nodes', () => {
  expect(
    admitted(
      'volume',
      entry('metadata.yaml'),
      entry('templates/', 'directory'),
      entry('templates/hosts.tpl'),
      entry('rootfs/', 'directory'),
      entry('/rootfs/etc/inittab'),
      symlink('rootfs/bin', 'usr/bin'),
      symlink('rootfs/etc/mtab', '/proc/mounts'),
      device('rootfs/dev/null', 1, 3),
      device('rootfs/var/null', 1, 3),
      device('rootfs/var/overlay/deleted', 0, 0),
    ),
  ).toEqual([
    'metadata.yaml',
    'templates',
    'templates/hosts.tpl',
    'rootfs',
    'rootfs/etc/inittab',
    'rootfs/bin',
    'rootfs/etc/mtab',
    undefined,
    undefined,
    'rootfs/var/overlay/deleted',
  ]);
});

test('only metadata, templates and the root file system of a volume are unpacked', () => {
  expect(admitted('volume', entry('./', 'directory'), entry('backup.yaml'), entry('dev/x'), entry('metadata.yaml/x'))).toEqual([
    undefined,
    undefined,
    undefined,
    undefined,
  ]);
});

test('the NVRAM beside the disk of a VM is unpacked, as a file and a link to it', () => {
  const settings = [entry('OVMF_VARS.fd'), symlink('qemu.nvram', 'OVMF_VARS.fd'), entry('other.key'), entry('config/agent.conf')];
  expect(admitted('machine', entry('metadata.yaml'), ...settings)).toEqual([
    'metadata.yaml',
    'OVMF_VARS.fd',
    'qemu.nvram',
    undefined,
    undefined,
  ]);
  // The firmware writes to them with the rights of root.
  const links = [symlink('OVMF_VARS.fd', '/etc/shadow'), symlink('qemu.nvram', '/etc/x.fd'), entry('qemu.nvram')];
  expect(links.flatMap((link) => admitted('machine', link))).toEqual([undefined, undefined, undefined]);
});

test('a VM keeps its saved state, agent and TPM state, as plain files only', () => {
  const kept = ['state', 'agent.crt', 'agent.key', 'agent-client.crt', 'agent-client.key', 'tpm.vtpm/tpm2-00.permall'];
  const entries = [entry('tpm.vtpm', 'directory'), ...kept.map((name) => entry(name))];
  expect(admitted('machine', ...entries)).toEqual(['tpm.vtpm', ...kept]);
  expect(admitted('volume', ...entries)).toEqual(entries.map(() => undefined));
  for (const name of ['tpm.vtpm', ...kept]) expect(admitted('machine', symlink(name, '/etc'))).toEqual([undefined]);
});

test('implicit parent directories are created once, with a fixed mode', () => {
  const policy = new ArchivePolicy(LIMITS);
  const first = policy.admit(entry('rootfs/a/b/file', 'file', { mode: 0o600, uid: 5, storedBytes: 3 }), 'volume');
  expect(first.map(({ kind, name, mode, uid, storedBytes }) => [kind, name, mode, uid, storedBytes])).toEqual([
    ['directory', 'rootfs', 0o755, 0, 0],
    ['directory', 'rootfs/a', 0o755, 0, 0],
    ['directory', 'rootfs/a/b', 0o755, 0, 0],
    ['file', 'rootfs/a/b/file', 0o600, 5, 3],
  ]);
  expect(policy.admit(entry('a/c/file'), 'rootfs').map(({ name }) => name)).toEqual(['a/c', 'a/c/file']);
});

test('the root of a root file system keeps its own attributes', () => {
  expect(admitted('rootfs', entry('./', 'directory'))).toEqual(['.']);
});

test('a hard link to a skipped entry is skipped', () => {
  expect(
    admitted('rootfs', device('var/sda', 8, 0), hardlink('var/disk', 'var/sda'), entry('var/sda'), hardlink('var/b', 'var/sda')),
  ).toEqual([undefined, undefined, 'var/sda', 'var/b']);
});

describe('refused', () => {
  test.each<readonly [string, ArchiveArea, readonly TarEntry[]]>([
    ['writing through a link', 'rootfs', [symlink('a', '/etc'), entry('a/passwd')]],
    ['writing through a link further up', 'rootfs', [symlink('a/b', '../..'), entry('a/b/c/d')]],
    ['a directory where a link was', 'rootfs', [symlink('a', '/etc'), entry('a', 'directory')]],
    ['a file where a link was', 'rootfs', [symlink('a', '/etc'), entry('a')]],
    ['a link where a directory was', 'rootfs', [entry('a/b'), symlink('a', '/etc')]],
    ['a second name of a link used as a directory', 'rootfs', [symlink('a', '/etc'), hardlink('b', 'a'), entry('b/x')]],
    ['a hard link through a link', 'rootfs', [symlink('a', '/etc'), hardlink('b', 'a/shadow')]],
    ['a hard link upwards', 'rootfs', [hardlink('b', '../../x')]],
    ['a hard link to the metadata', 'volume', [entry('metadata.yaml'), hardlink('rootfs/x', 'metadata.yaml')]],
    ['a root file system that is a link', 'volume', [symlink('rootfs', '/')]],
    ['metadata that is a link', 'volume', [symlink('metadata.yaml', '/etc/shadow')]],
    ['metadata that is a second name', 'volume', [entry('rootfs/x'), hardlink('metadata.yaml', 'rootfs/x')]],
    ['templates that are a link', 'volume', [symlink('templates', '/etc')]],
    ['a template that is a link', 'volume', [symlink('templates/a', '/etc/shadow')]],
    ['a template that is a second name', 'volume', [hardlink('templates/a', 'rootfs/etc/shadow')]],
    ['a root that is a file', 'rootfs', [entry('.')]],
    ['more files than allowed', 'rootfs', Array.from({ length: 11 }, (_one, index) => entry(`f${index}`))],
    ['more bytes than allowed', 'rootfs', [entry('a', 'file', { storedBytes: 600 }), entry('b', 'file', { storedBytes: 600 })]],
  ])('%s', (_what, area, entries) => {
    expect(() => admitted(area, ...entries)).toThrow(expect.objectContaining({ kind: 'invalid' }));
  });

  test('the second archive of a split image writing through a link of the first', () => {
    const policy = new ArchivePolicy(LIMITS);
    policy.admit(symlink('rootfs/etc', '/etc'), 'volume');
    expect(() => policy.admit(entry('etc/passwd'), 'rootfs')).toThrow('below a link');
  });
});

test.each(['.', 'inner'])('the directory %j loses the attributes that configure CephFS', (name) => {
  const xattrs = new Map(['ceph.dir.layout.pool', 'user.note'].map((key) => [key, Buffer.from('x')]));
  const entries = new ArchivePolicy(LIMITS).admit(entry(name, 'directory', { xattrs }), 'custom');
  expect(entries.flatMap((one) => [...one.xattrs.keys()])).toEqual(['user.note']);
});
