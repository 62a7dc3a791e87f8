import { createHash } from 'node:crypto';
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { receiveImage, type UploadOptions } from './image-upload.js';
import { roomFor } from '../../../../../test/fixtures/disk-room.js';

let stagingFolder: string;
beforeEach(async () => {
  stagingFolder = await mkdtemp(join(tmpdir(), 'incus-ts-upload-'));
});
afterEach(async () => {
  await rm(stagingFolder, { recursive: true, force: true });
});

const sha256 = (text: string): string => createHash('sha256').update(text, 'latin1').digest('hex');
const MULTIPART = 'multipart/form-data; boundary=XYZ';

/** In small pieces, so that boundaries straddle chunks. */
function stream(text: string, pieceBytes = 7): Readable {
  const bytes = Buffer.from(text, 'latin1');
  const pieces: Buffer[] = [];
  for (let at = 0; at < bytes.length; at += pieceBytes) pieces.push(bytes.subarray(at, at + pieceBytes));
  return Readable.from(pieces, { objectMode: false });
}

const part = (disposition: string, data: string): string =>
  `--XYZ\r\nContent-Disposition: form-data; ${disposition}\r\nContent-Type: application/octet-stream\r\n\r\n${data}\r\n`;
const END = '--XYZ--\r\n\r\n';

const receive = (text: string, contentType: string | undefined, more: Partial<UploadOptions> = {}) =>
  receiveImage(stream(text), { contentType, stagingFolder, ...more });

describe('a raw body', () => {
  test.each(['application/octet-stream', undefined])('is a unified image (%s)', async (contentType) => {
    const received = await receive('archive', contentType);
    expect(received).toMatchObject({ kind: 'unified', fingerprint: sha256('archive'), sizeBytes: 7, rootfsPath: undefined, filename: '' });
    expect(await readFile(received.metadataPath, 'utf8')).toBe('archive');
    expect(await readdir(received.folder)).toEqual(['metadata']);
  });
});

describe('a multipart body', () => {
  const meta = 'meta\r\n--XY not a boundary\0\xff';
  const rootfs = 'r'.repeat(100_000);

  test.each([
    [
      'as the stock client sends it',
      'name="metadata"; filename="meta.tar.xz"',
      'name="rootfs"; filename="rootfs.squashfs"',
      'rootfs',
      'rootfs.squashfs',
    ],
    ['as its integration tests do', 'name=metadata;', 'name=rootfs;', 'rootfs', ''],
    [
      'with names without quotes',
      'name=metadata; filename=busybox.tar.xz',
      'name=rootfs; filename=busybox.tar.xz',
      'rootfs',
      'busybox.tar.xz',
    ],
    ['of a virtual machine', 'name="metadata"', 'name="rootfs.img"', 'rootfs.img', ''],
    ['with a path for a name', 'name="metadata"', 'name="rootfs"; filename="../../etc/passwd"', 'rootfs', 'passwd'],
  ])('%s', async (_what, first, second, rootfsPart, filename) => {
    const received = await receive(part(first, meta) + part(second, rootfs) + END, MULTIPART);
    expect(received).toMatchObject({
      kind: 'split',
      fingerprint: sha256(meta + rootfs),
      rootfsPart,
      filename,
      sizeBytes: meta.length + 100_000,
    });
    expect(await readFile(received.metadataPath, 'latin1')).toBe(meta);
    expect(await readFile(received.rootfsPath ?? '', 'latin1')).toBe(rootfs);
    expect((await readdir(received.folder)).sort()).toEqual(['metadata', 'rootfs']);
  });

  test('with more parts: they are ignored', async () => {
    const received = await receive(part('name=metadata', 'm') + part('name=rootfs', 'r') + part('name=x', 'more') + END, MULTIPART);
    expect(received.sizeBytes).toBe(2);
  });
});

describe('refused, and nothing left behind', () => {
  test.each([
    ['parts in the wrong order', part('name=rootfs', 'r') + part('name=metadata', 'm') + END],
    ['an unknown part', part('name=metadata', 'm') + part('name=kernel', 'k') + END],
    ['a part without a name', part('filename=x', 'm') + part('name=rootfs', 'r') + END],
    ['only the metadata', part('name=metadata', 'm') + END],
    ['no part', END],
    ['an empty body', ''],
    ['a body that is cut off', part('name=metadata', 'm') + part('name=rootfs', 'r'.repeat(1000)).slice(0, -10)],
    ['something else', 'not multipart at all'],
  ])('%s', async (_what, text) => {
    await expect(receive(text, MULTIPART)).rejects.toMatchObject({ kind: 'invalid' });
    expect(await readdir(stagingFolder)).toEqual([]);
  });

  test('no boundary', async () => {
    await expect(receive('x', 'multipart/form-data')).rejects.toMatchObject({ kind: 'invalid' });
  });

  test.each([undefined, MULTIPART])('too many bytes (%s)', async (contentType) => {
    const large = 'r'.repeat(500_000);
    const text = contentType === undefined ? large : part('name=metadata', 'm') + part('name=rootfs', large) + END;
    const body = stream(text, 1000);
    await expect(receiveImage(body, { contentType, stagingFolder, room: roomFor(1000) })).rejects.toThrow('disk limit');
    expect(await readdir(stagingFolder)).toEqual([]);
    // The caller still has to answer on the same connection.
    expect(body.destroyed).toBe(false);
  });

  test.each([undefined, MULTIPART])('a connection that breaks (%s)', async (contentType) => {
    async function* broken(): AsyncGenerator<Buffer> {
      yield await Promise.resolve(Buffer.from(part('name=metadata', 'm'.repeat(50))));
      throw Object.assign(new Error('aborted'), { code: 'ECONNRESET' });
    }
    await expect(receiveImage(Readable.from(broken()), { contentType, stagingFolder })).rejects.toThrow('aborted');
    expect(await readdir(stagingFolder)).toEqual([]);
  });

  test('an abort in the middle', async () => {
    const abort = new AbortController();
    const text = part('name=metadata', 'm'.repeat(50_000)) + part('name=rootfs', 'r') + END;
    abort.abort(new Error('enough'));
    await expect(receiveImage(stream(text), { contentType: MULTIPART, stagingFolder, signal: abort.signal })).rejects.toThrow('enough');
    expect(await readdir(stagingFolder)).toEqual([]);
  });
});
