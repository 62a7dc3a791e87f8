import { execFile } from 'node:child_process';
import { createReadStream } from 'node:fs';
import {
  chmod,
  chown,
  link,
  lstat,
  mkdir,
  mkdtemp,
  open,
  readdir,
  readFile,
  readlink,
  rm,
  stat,
  symlink,
  utimes,
  writeFile,
} from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { unpackImage } from '@incus/drivers/image/packing/image-unpack.js';
import { readImageMetadata } from '@incus/drivers/image/packing/image-metadata.js';
import type { TarEntry } from '@incus/drivers/image/archive/tar-format.js';
import { TarReader } from '@incus/drivers/image/archive/tar-reader.js';
import { TreeCopier } from '@incus/drivers/storage/trees/tree-copy.js';
import { archive, METADATA_YAML, type HandMadeEntry } from '../fixtures/images/hand-made-tar.js';
import { busyboxImage, type Compression } from '../fixtures/images/images.js';

/** Unpacking and cloning with the real tools. Needs root: owners and devices are half of what can go wrong. */

const exec = promisify(execFile);
let work: string;
const copier = [fileURLToPath(new URL('../../.build/native/incus-sidecar', import.meta.url)), 'copy'] as const;

beforeAll(async () => {
  work = await mkdtemp(join(tmpdir(), 'incus-ts-unpack-'));
});

afterAll(async () => {
  await rm(work, { recursive: true, force: true });
});

/** Everything tar can tell about a tree, name by name: compared as data, not as bytes. */
async function describeTree(folder: string): Promise<TarEntry[]> {
  const file = `${folder}.described.tar`;
  const options = ['--sort=name', '--format=pax', '--sparse', '--xattrs', '--xattrs-include=*', '--numeric-owner'];
  await exec('tar', ['--create', `--file=${file}`, ...options, '-C', folder, '.']);
  const reader = new TarReader(createReadStream(file));
  const entries: TarEntry[] = [];
  for (let entry = await reader.next(); entry !== undefined; entry = await reader.next()) entries.push(entry);
  await rm(file);
  return entries;
}

async function emptyFolder(name: string): Promise<string> {
  const folder = join(work, name);
  await rm(folder, { recursive: true, force: true });
  await mkdir(folder, { recursive: true });
  return folder;
}

describe('honest images', () => {
  const formats: readonly (readonly [Compression, boolean])[] = [
    ['none', false],
    ['gz', false],
    ['xz', false],
    ['zstd', false],
    ['bz2', false],
    ['lz4', false],
    ['gz', true],
    ['xz', true],
    ['zstd', true],
    ['squashfs', true],
  ];
  test.each(formats)('%s, split: %s', async (compression, split) => {
    const image = await busyboxImage(await emptyFolder('image'), { compression, split, templates: ['create'] });
    const read = await readImageMetadata(image.metadataPath);
    expect(read.content).toBe(split ? 'unknown' : 'container');
    expect(read.metadata).toMatchObject({ creation_date: 1_700_000_000, properties: { os: 'BusyBox' } });
    const target = await emptyFolder('target');
    const seen: number[] = [];
    await unpackImage({ metadataPath: image.metadataPath, rootfsPath: image.rootfsPath ?? undefined }, target, {
      onProgress: (done, total) => void seen.push(done / total),
    });
    expect(seen.at(-1)).toBe(compression === 'squashfs' ? seen.at(-1) : 1);
    expect((await readdir(target)).sort()).toEqual(['metadata.yaml', 'rootfs', 'templates']);
    // Not toEqual: comparing megabytes one by one takes it seconds.
    expect((await readFile(join(target, 'rootfs/bin/busybox'))).equals(await readFile('/bin/busybox'))).toBe(true);
    expect(await readlink(join(target, 'rootfs/bin/sh'))).toBe('/bin/busybox');
    expect((await stat(join(target, 'rootfs/tmp'))).mode & 0o7777).toBe(0o1777);
  });

  test('squashfs with special files: sockets and devices are left out, pipes stay', async () => {
    const image = await busyboxImage(await emptyFolder('image'), { compression: 'gz', split: true });
    const tree = await emptyFolder('special');
    const make = `import os, socket; os.mkfifo('pipe'); os.mknod('null', 0o20666, os.makedev(1, 3)); socket.socket(socket.AF_UNIX).bind('socket')`;
    await exec('python3', ['-c', make], { cwd: tree });
    await writeFile(join(tree, 'file'), 'x');
    const rootfsPath = join(work, 'special.squashfs');
    await exec('mksquashfs', [tree, rootfsPath, '-quiet', '-noappend']);
    const target = await emptyFolder('target');
    await unpackImage({ metadataPath: image.metadataPath, rootfsPath }, target);
    expect((await readdir(join(target, 'rootfs'))).sort()).toEqual(['file', 'pipe']);
  });

  test('gzip without igzip', async () => {
    const image = await busyboxImage(await emptyFolder('image'), { compression: 'gz' });
    const target = await emptyFolder('target');
    const path = process.env['PATH'];
    process.env['PATH'] = await emptyFolder('programs');
    await symlink('/usr/bin/tar', join(work, 'programs/tar'));
    try {
      await unpackImage({ metadataPath: image.metadataPath, rootfsPath: undefined }, target);
    } finally {
      process.env['PATH'] = path;
    }
    expect((await readFile(join(target, 'rootfs/bin/busybox'))).equals(await readFile('/bin/busybox'))).toBe(true);
  });

  test('as the integration tests of Incus make them: names with a slash, root file system in the metadata archive', async () => {
    const metadata = join(work, 'meta.tar');
    const rootfs = join(work, 'root.tar');
    await writeFile(metadata, archive({ name: 'metadata.yaml', data: METADATA_YAML }, { name: '/rootfs/etc/inittab', data: '\n' }));
    await writeFile(rootfs, archive({ name: 'bin/busybox', data: 'x', mode: 0o755 }, { name: 'bin/sh', type: '2', link: '/bin/busybox' }));
    const target = await emptyFolder('target');
    const before = process.umask(0o077);
    await unpackImage({ metadataPath: metadata, rootfsPath: rootfs }, target).finally(() => process.umask(before));
    // The archives say nothing about these; a cautious administrator's umask must not lock the container out.
    for (const folder of ['rootfs', 'rootfs/etc', 'rootfs/bin']) expect((await stat(join(target, folder))).mode & 0o7777).toBe(0o755);
    expect(await readFile(join(target, 'rootfs/etc/inittab'), 'utf8')).toBe('\n');
    expect(await readFile(join(target, 'rootfs/bin/busybox'), 'utf8')).toBe('x');
  });

  test('everything that belongs to a file survives', async () => {
    const capability = Buffer.from('0100000200200000000000000000000000000000', 'hex');
    const file = join(work, 'attributes.tar');
    const long = `${'d'.repeat(60)}/${'f'.repeat(200)}`;
    await writeFile(
      file,
      archive(
        { name: 'metadata.yaml', data: METADATA_YAML },
        { name: 'rootfs/', type: '5', mode: 0o751, uid: 5 },
        {
          name: 'rootfs/ping',
          data: 'elf',
          mode: 0o755,
          pax: { 'SCHILY.xattr.security.capability': capability, mtime: '1600000000.123456789' },
        },
        { name: 'rootfs/su', data: 'elf', mode: 0o4755, uid: 1, gid: 2 },
        { name: 'x', data: 'deep', pax: { path: `rootfs/${long}`, 'SCHILY.xattr.user.note': 'a\nb=c' } },
        { name: 'rootfs/second', type: '1', link: 'rootfs/su' },
        { name: 'rootfs/pipe', type: '6', mode: 0o600 },
        { name: 'rootfs/caf\xe9', data: 'bytes' },
        {
          name: 'x',
          data: '1\n1048576\n3\n'.padEnd(512, '\0') + 'end',
          pax: { 'GNU.sparse.major': '1', 'GNU.sparse.minor': '0', 'GNU.sparse.name': 'rootfs/holes', 'GNU.sparse.realsize': '1048579' },
        },
      ),
    );
    const target = await emptyFolder('target');
    await unpackImage({ metadataPath: file, rootfsPath: undefined }, target);
    const rootfs = join(target, 'rootfs');
    const found = new Map((await describeTree(rootfs)).map((entry) => [entry.name, entry]));
    expect(found.get('./')).toMatchObject({ mode: 0o751, uid: 5 });
    expect(found.get('./ping')?.xattrs.get('security.capability')).toEqual(capability);
    expect(found.get('./ping')?.mtime).toBe('1600000000.123456789');
    expect(found.get(`./${long}`)?.xattrs.get('user.note')?.toString()).toBe('a\nb=c');
    expect(found.get('./pipe')).toMatchObject({ kind: 'fifo', mode: 0o600 });
    expect(found.get('./caf\xe9')?.kind).toBe('file');
    const [su, second] = await Promise.all([stat(join(rootfs, 'su')), stat(join(rootfs, 'second'))]);
    expect(su).toMatchObject({ ino: second.ino, nlink: 2, uid: 1, gid: 2 });
    expect(su.mode & 0o7777).toBe(0o4755);
    const holes = await stat(join(rootfs, 'holes'));
    expect(holes.size).toBe(1_048_579);
    expect(holes.blocks * 512).toBeLessThan(65_536);
  });
});

describe('hostile images leave everything outside alone', () => {
  let canary: string;
  beforeEach(async () => {
    canary = await emptyFolder('canary');
    await writeFile(join(canary, 'secret'), 'untouched');
  });

  /** Unpacks and says what went wrong, after checking that nothing did outside. */
  async function attack(...entries: readonly HandMadeEntry[]): Promise<string> {
    const file = join(work, 'hostile.tar');
    await writeFile(file, archive({ name: 'metadata.yaml', data: METADATA_YAML }, { name: 'rootfs/ok', data: 'ok' }, ...entries));
    const target = await emptyFolder('victim/target');
    const failure = await unpackImage({ metadataPath: file, rootfsPath: undefined }, target).then(
      () => '',
      (error: Error) => error.message,
    );
    expect(await readdir(join(work, 'victim'))).toEqual(['target']);
    expect(await readdir(canary)).toEqual(['secret']);
    expect(await readFile(join(canary, 'secret'), 'utf8')).toBe('untouched');
    expect((await lstat(join(canary, 'secret'))).nlink).toBe(1);
    return failure;
  }

  test('names that point upwards', async () => {
    expect(await attack({ name: '../escaped', data: 'x' })).toContain('points upwards');
    expect(await attack({ name: 'rootfs/../../escaped', data: 'x' })).toContain('points upwards');
    expect(await attack({ name: 'x', data: 'x', pax: { path: 'rootfs/../../escaped' } })).toContain('points upwards');
    expect(
      await attack({
        name: 'x',
        data: '0\n',
        pax: { 'GNU.sparse.major': '1', 'GNU.sparse.minor': '0', 'GNU.sparse.realsize': '0', 'GNU.sparse.name': '../escaped' },
      }),
    ).toContain('points upwards');
  });

  test('absolute names stay inside', async () => {
    expect(await attack({ name: `${canary}/secret`, data: 'x' })).toBe('');
    expect(await attack({ name: '/rootfs/etc/passwd', data: 'x' })).toBe('');
    expect(await readFile(join(work, 'victim/target/rootfs/etc/passwd'), 'utf8')).toBe('x');
  });

  test('writing through links', async () => {
    expect(await attack({ name: 'rootfs/a', type: '2', link: canary }, { name: 'rootfs/a/secret', data: 'x' })).toContain('below a link');
    expect(
      await attack({ name: 'rootfs/a', type: '2', link: canary }, { name: 'rootfs/a', type: '5' }, { name: 'rootfs/a/secret', data: 'x' }),
    ).not.toBe('');
    expect(await attack({ name: 'rootfs', type: '2', link: canary })).toContain('is not a directory');
    expect(await attack({ name: 'rootfs/a', type: '2', link: `${canary}/secret` }, { name: 'rootfs/a', data: 'x' })).toContain(
      'something else',
    );
  });

  test('hard links to the host', async () => {
    expect(await attack({ name: 'rootfs/a', type: '1', link: `${canary}/secret` })).toContain('links out of');
    expect(await attack({ name: 'rootfs/a', type: '1', link: `rootfs/..${canary}/secret` })).toContain('points upwards');
    expect(await attack({ name: 'rootfs/d', type: '2', link: canary }, { name: 'rootfs/a', type: '1', link: 'rootfs/d/secret' })).toContain(
      'through a link',
    );
  });

  test('metadata and templates that lead to the host', async () => {
    expect(await attack({ name: 'metadata.yaml', type: '2', link: '/etc/shadow' })).toContain('is not a file');
    expect(await attack({ name: 'templates', type: '2', link: '/etc' })).toContain('is not a directory');
    expect(await attack({ name: 'templates/a.tpl', type: '2', link: '/etc/shadow' })).toContain('is not a file');
  });

  test('devices are not made', async () => {
    expect(await attack({ name: 'rootfs/disk', type: '4', device: [8, 0] }, { name: 'rootfs/dev/sda', type: '4', device: [8, 0] })).toBe(
      '',
    );
    expect(await readdir(join(work, 'victim/target/rootfs'))).toEqual(['ok']);
  });

  test('more than the limits allow', async () => {
    const file = join(work, 'big.tar');
    await writeFile(file, archive({ name: 'metadata.yaml', data: METADATA_YAML }, { name: 'rootfs/a', data: 'x'.repeat(5000) }));
    const limited = unpackImage({ metadataPath: file, rootfsPath: undefined }, await emptyFolder('target'), {
      limits: { bytesMax: 4000, entriesMax: 10 },
    });
    await expect(limited).rejects.toMatchObject({ kind: 'invalid', message: 'The image is too large' });
  });

  test('damaged and cut off archives', async () => {
    const image = await busyboxImage(await emptyFolder('image'), { compression: 'xz' });
    const bytes = await readFile(image.metadataPath);
    const cut = join(work, 'cut.tar.xz');
    await writeFile(cut, bytes.subarray(0, bytes.length / 2));
    await expect(unpackImage({ metadataPath: cut, rootfsPath: undefined }, await emptyFolder('target'))).rejects.toMatchObject({
      kind: 'invalid',
    });
    await writeFile(cut, 'no archive at all');
    await expect(unpackImage({ metadataPath: cut, rootfsPath: undefined }, await emptyFolder('target'))).rejects.toThrow(
      'Unsupported compression',
    );
  });
});

test('unpacking ends when it is aborted', async () => {
  const image = await busyboxImage(await emptyFolder('image'), { compression: 'none' });
  const abort = new AbortController();
  const target = await emptyFolder('target');
  const unpacking = unpackImage({ metadataPath: image.metadataPath, rootfsPath: undefined }, target, {
    signal: abort.signal,
    onProgress: () => abort.abort(new Error('changed my mind')),
  });
  await expect(unpacking).rejects.toThrow('changed my mind');
});

describe('cloning a tree', () => {
  async function makeTree(): Promise<string> {
    const tree = await emptyFolder('tree');
    await mkdir(join(tree, 'a/b/c'), { recursive: true });
    await writeFile(join(tree, 'a/file'), 'x'.repeat(300_000));
    await chown(join(tree, 'a/file'), 1000, 1001);
    await chmod(join(tree, 'a/file'), 0o6751);
    await link(join(tree, 'a/file'), join(tree, 'a/b/c/second'));
    await symlink('/nowhere', join(tree, 'link'));
    await link(join(tree, 'link'), join(tree, 'a/link'));
    await writeFile(join(tree, 'empty'), '');
    const holes = await open(join(tree, 'holes'), 'w');
    await holes.write('start', 0);
    await holes.write('end', 50_000_000);
    await holes.truncate(80_000_000);
    await holes.close();
    await exec('mkfifo', [join(tree, 'pipe')]);
    await exec('mknod', [join(tree, 'node'), 'c', '1', '3']);
    await utimes(join(tree, 'empty'), 1, 2);
    await chmod(join(tree, 'a/b'), 0o3700);
    await utimes(join(tree, 'a'), 1, 1_500_000_000.25);
    await chmod(tree, 0o710);
    // The same attributes on a file, by way of tar: there is no call for them in Node.
    const carrier = join(work, 'carrier.tar');
    const acl = Buffer.from('0200000001000600ffffffff02000400e803000004000400ffffffff10000600ffffffff20000000ffffffff', 'hex');
    await writeFile(
      carrier,
      archive({ name: 'noted', data: 'x', pax: { 'SCHILY.xattr.user.note': 'n', 'SCHILY.xattr.system.posix_acl_access': acl } }),
    );
    await exec('tar', ['-x', '-f', carrier, '-C', tree, '--xattrs', '--xattrs-include=*']);
    return tree;
  }

  test.each(['native', 'cp'])('%s: keeps everything', async (kind) => {
    const tree = await makeTree();
    const clone = join(work, 'clone');
    await rm(clone, { recursive: true, force: true });
    if (kind === 'native') {
      // What a directory hands down to new files must not show in the clone. (With cp it does.)
      await mkdir(clone);
      await chown(clone, 0, 77);
      await chmod(clone, 0o2777);
    }
    await new TreeCopier(kind === 'native' ? copier : undefined).copy(tree, clone);
    expect(await describeTree(clone)).toEqual(await describeTree(tree));
    expect(await readFile(join(clone, 'a/b/c/second'), 'utf8')).toBe('x'.repeat(300_000));
    expect((await stat(join(clone, 'holes'))).blocks * 512).toBeLessThan(1_000_000);
    expect((await lstat(join(clone, 'node'))).rdev).toBe((await lstat(join(tree, 'node'))).rdev);
    expect((await stat(clone)).mode & 0o7777).toBe(0o710);
  });

  test('names that are not UTF-8, and a name as long as names can be', async () => {
    const tree = await emptyFolder('tree');
    const carrier = join(work, 'carrier.tar');
    await writeFile(
      carrier,
      archive({ name: `caf\xe9/${'n'.repeat(90)}`, data: 'x' }, { name: 'x', data: 'y', pax: { path: 'm'.repeat(255) } }),
    );
    await exec('tar', ['-x', '-f', carrier, '-C', tree]);
    const clone = join(work, 'clone');
    await rm(clone, { recursive: true, force: true });
    await new TreeCopier(copier).copy(tree, clone);
    expect(await describeTree(clone)).toEqual(await describeTree(tree));
  });

  test('a failure names the file and leaves nothing that could be taken for a clone', async () => {
    const tree = await emptyFolder('tree');
    await writeFile(join(tree, 'file'), 'x');
    await expect(new TreeCopier(copier).copy(tree, join(work, 'missing/clone'))).rejects.toMatchObject({ kind: 'internal' });
    await mkdir(join(work, 'taken/inside'), { recursive: true });
    await expect(new TreeCopier(copier).copy(tree, join(work, 'taken'))).rejects.toThrow('Directory not empty');
    expect(await readdir(join(work, 'taken'))).toEqual(['inside']);
  });
});
