import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { prepareExport } from './image-export.js';
import { receiveImage } from './image-upload.js';

let folder: string;
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'incus-ts-export-'));
});
afterEach(async () => {
  await rm(folder, { recursive: true, force: true });
});

const gzip = gzipSync(Buffer.alloc(0));
/** The first block, which says that there is nothing behind it. */
const squashfs = Buffer.concat([Buffer.from('hsqs'), Buffer.alloc(92)]);
const fingerprint = 'f'.repeat(64);

test('a unified image is its file', async () => {
  const metadataPath = join(folder, 'image');
  await writeFile(metadataPath, gzip);
  const single = await prepareExport({ fingerprint, type: 'container', metadataPath, rootfsPath: undefined });
  expect(single).toMatchObject({ kind: 'single', path: metadataPath, filename: `${fingerprint}.tar.gz`, sizeBytes: gzip.length });
});

test.each(['container', 'virtual-machine'] as const)(
  'a split image (%s) is exported in a form that can be imported again',
  async (type) => {
    const [metadataPath, rootfsPath] = [join(folder, 'image'), join(folder, 'image.rootfs')];
    await writeFile(metadataPath, gzip);
    await writeFile(rootfsPath, squashfs);
    const made = await prepareExport({ fingerprint, type, metadataPath, rootfsPath });
    if (made.kind !== 'multipart') throw new Error('expected two parts');
    let bytes = 0;
    const body = made.body();
    body.on('data', (chunk: Buffer) => void (bytes += chunk.length));
    body.pause();
    const received = await receiveImage(body, { contentType: made.contentType, stagingFolder: folder });
    expect(received).toMatchObject({
      kind: 'split',
      sizeBytes: gzip.length + squashfs.length,
      filename: `${fingerprint}.squashfs`,
      rootfsPart: type === 'container' ? 'rootfs' : 'rootfs.img',
    });
    expect(bytes).toBe(made.sizeBytes);
  },
);

test('a missing file is reported before anything is sent', async () => {
  const missing = prepareExport({ fingerprint, type: 'container', metadataPath: join(folder, 'gone'), rootfsPath: undefined });
  await expect(missing).rejects.toMatchObject({ kind: 'internal' });
});
