import { execFileSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { existsSync, linkSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { lacks, testIf, testUnless } from '../../../../../test/fixtures/skip.js';
import { compressionError, imageMetadataYaml, packImage, packSplitImage } from './image-pack.js';
import { readImageMetadata } from './image-metadata.js';
import { parseMetadataYaml } from '../../documents/metadata-yaml.js';

const METADATA = {
  architecture: 'x86_64',
  creation_date: 1_700_000_000,
  expiry_date: 0,
  properties: { os: 'Busybox', release: '12.10', answer: 'yes', note: 'a: b\n#c' },
  templates: { '/etc/hostname': { when: ['create', 'copy'], create_only: false, template: 'hostname.tpl', properties: {} } },
};

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'image-pack-'));
  const volume = join(folder, 'volume');
  for (const name of ['rootfs/etc', 'rootfs/bin', 'templates']) mkdirSync(join(volume, name), { recursive: true });
  writeFileSync(join(volume, 'rootfs/etc/motd'), 'hello');
  linkSync(join(volume, 'rootfs/etc/motd'), join(volume, 'rootfs/etc/same'));
  symlinkSync('/etc/shadow', join(volume, 'rootfs/etc/link'));
  writeFileSync(join(volume, 'templates/hostname.tpl'), '{{ container.name }}');
  writeFileSync(join(volume, 'metadata.yaml'), 'stale');
  writeFileSync(join(volume, 'backup.yaml'), 'not part of an image');
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const pack = (compression: string, options: { signal?: AbortSignal; onProgress?: (bytes: number) => void } = {}) =>
  packImage({ volumePath: join(folder, 'volume'), metadata: METADATA, compression, target: join(folder, 'image'), ...options });

describe('packing a volume', () => {
  test.each(['with', 'without'])(
    '%s templates as two files gives metadata and root file system, with the fingerprint of both',
    async (which) => {
      if (which === 'without') rmSync(join(folder, 'volume/templates'), { recursive: true });
      const [target, rootfsTarget] = [join(folder, 'image'), join(folder, 'image.rootfs')];
      const packed = await packSplitImage({
        volumePath: join(folder, 'volume'),
        metadata: METADATA,
        compression: 'gzip',
        target,
        rootfsTarget,
      });
      const both = Buffer.concat([readFileSync(target), readFileSync(rootfsTarget)]);
      expect(packed).toEqual({ fingerprint: createHash('sha256').update(both).digest('hex'), sizeBytes: both.length });
      expect((await readImageMetadata(target)).metadata).toEqual(METADATA);
      const names = (file: string): string[] => execFileSync('tar', ['-tf', file], { encoding: 'utf8' }).trim().split('\n');
      expect(names(target).every((name) => !name.startsWith('rootfs'))).toBe(true);
      expect(names(rootfsTarget)).toEqual(expect.arrayContaining(['./bin/', './etc/']));
    },
  );

  testUnless(lacks('xz', 'bzip2')).each(['none', 'gzip', 'xz -0', 'bzip2'])(
    'with %s gives a unified image with metadata first',
    async (compression) => {
      let seenBytes = 0;
      const packed = await pack(compression, { onProgress: (bytes) => (seenBytes = bytes) });
      const file = readFileSync(join(folder, 'image'));
      expect(packed).toEqual({ fingerprint: createHash('sha256').update(file).digest('hex'), sizeBytes: file.length });
      expect(seenBytes).toBeGreaterThan(0);
      expect(await readImageMetadata(join(folder, 'image'))).toEqual({ metadata: METADATA, content: 'container' });
      const names = execFileSync('tar', ['-tf', join(folder, 'image')], { encoding: 'utf8' })
        .trim()
        .split('\n');
      expect(names[0]).toBe('metadata.yaml');
      expect(names.slice(1).sort()).toEqual(
        [
          'rootfs/',
          'rootfs/bin/',
          'rootfs/etc/',
          'rootfs/etc/link',
          'rootfs/etc/motd',
          'rootfs/etc/same',
          'templates/',
          'templates/hostname.tpl',
        ].sort(),
      );
      expect(readdirSync(folder).sort()).toEqual(['image', 'volume']);
    },
  );

  test('twice with gzip gives the same fingerprint', async () => {
    const first = await pack('gzip');
    const again = await pack('gzip');
    expect(again.fingerprint).toBe(first.fingerprint);
  });

  test('a volume without rootfs fails with the error message of tar', async () => {
    rmSync(join(folder, 'volume/rootfs'), { recursive: true });
    await expect(pack('gzip')).rejects.toThrow(/Failed to pack the image: tar: .*rootfs/);
  });

  test('can be aborted and leaves no scratch directory', async () => {
    const abort = new AbortController();
    const packing = pack('gzip', { signal: abort.signal, onProgress: () => abort.abort(new Error('enough')) });
    await expect(packing).rejects.toThrow('enough');
    expect(readdirSync(folder).filter((name) => name.startsWith('image.meta-'))).toEqual([]);
  });

  testIf(!existsSync('/usr/bin/pigz'), 'needs a host without pigz')('a compressor that is not installed is named', async () => {
    await expect(pack('pigz')).rejects.toThrow(/Failed to run pigz/);
  });
});

test('metadata survives writing and reading', () => {
  expect(parseMetadataYaml(imageMetadataYaml(METADATA))).toEqual(METADATA);
});

test.each([
  ['gzip', undefined],
  ['none', undefined],
  ['squashfs', undefined],
  ['zstd -19 -T0', undefined],
  ['xz --threads=2', undefined],
  ['', `Compression algorithm "" isn't currently supported`],
  ['sh -c true', `Compression algorithm "sh" isn't currently supported`],
  ['/bin/gzip', `Compression algorithm "/bin/gzip" isn't currently supported`],
  ['xz --files=/etc/passwd', 'Unsupported option for xz: --files=/etc/passwd'],
  ['gzip /etc/passwd', 'Unsupported option for gzip: /etc/passwd'],
  ['none -1', 'Options are not supported for none'],
])('compression %j: %j', (commandLine, problem) => {
  expect(compressionError(commandLine)).toBe(problem);
});

testUnless(lacks('xz')).each(['none', 'gzip', 'xz -0'])(
  'a file that cannot be written is named as the cause, with the compression %s',
  async (compression) => {
    // More than the pipes hold, so that the programs are still writing.
    writeFileSync(join(folder, 'volume/rootfs/big'), randomBytes(4 * 1024 * 1024));
    mkdirSync(join(folder, 'image'));
    await expect(pack(compression)).rejects.toThrow('EISDIR');
  },
);
