import { describe, expect, test } from '@jest/globals';
import { Readable } from 'node:stream';
import { archive, entryBytes, type HandMadeEntry } from '../../../../../test/fixtures/images/hand-made-tar.js';
import { encodeEntry, endOfArchive, padding, type TarEntry } from './tar-format.js';
import { TarReader } from './tar-reader.js';

/** In pieces of odd sizes, so that headers and data straddle chunks. */
function inPieces(bytes: Buffer, size: number): Readable {
  const pieces: Buffer[] = [];
  for (let at = 0; at < bytes.length; at += size) pieces.push(bytes.subarray(at, at + size));
  return Readable.from(pieces);
}

async function readAll(bytes: Buffer, pieceBytes = 700): Promise<{ entry: TarEntry; data: string }[]> {
  const reader = new TarReader(inPieces(bytes, pieceBytes));
  const found: { entry: TarEntry; data: string }[] = [];
  for (let entry = await reader.next(); entry !== undefined; entry = await reader.next()) {
    let data = '';
    for (let chunk = await reader.readBody(); chunk.length > 0; chunk = await reader.readBody()) data += chunk.toString('latin1');
    found.push({ entry, data });
  }
  return found;
}

const readNames = async (...entries: readonly HandMadeEntry[]): Promise<string[]> =>
  (await readAll(archive(...entries))).map(({ entry }) => entry.name);

describe('reading', () => {
  test.each([1, 100, 512, 513, 100_000])('entries come out whole whatever the chunks (%i bytes)', async (pieceBytes) => {
    const bytes = archive(
      { name: 'dir/', type: '5', mode: 0o1777 },
      { name: 'dir/file', data: 'x'.repeat(1000), uid: 7, gid: 8, mode: 0o4755 },
      { name: 'link', type: '2', link: '../target' },
      { name: 'hard', type: '1', link: 'dir/file' },
      { name: 'node', type: '3', device: [5, 1] },
      { name: 'pipe', type: '6' },
    );
    const found = await readAll(bytes, pieceBytes);
    expect(found.map(({ entry }) => [entry.kind, entry.name, entry.linkName])).toEqual([
      ['directory', 'dir/', ''],
      ['file', 'dir/file', ''],
      ['symlink', 'link', '../target'],
      ['hardlink', 'hard', 'dir/file'],
      ['character', 'node', ''],
      ['fifo', 'pipe', ''],
    ]);
    expect(found[1]?.data).toBe('x'.repeat(1000));
    expect(found[1]?.entry).toMatchObject({ uid: 7, gid: 8, mode: 0o4755, mtime: '1700000000' });
    expect(found[4]?.entry).toMatchObject({ deviceMajor: 5, deviceMinor: 1 });
  });

  test('long names by prefix, GNU and pax, bytes kept as they are', async () => {
    const long = `${'d'.repeat(90)}/${'f'.repeat(90)}`;
    const names = await readNames(
      { name: 'f'.repeat(90), patches: { 345: 'd'.repeat(90) } },
      { name: '././@LongLink', type: 'L', data: `${long}\0` },
      { name: 'cut off' },
      { name: 'cut off', pax: { path: long } },
      { name: 'caf\xe9' },
    );
    expect(names).toEqual([long, long, long, 'caf\xe9']);
  });

  test('attributes keep every byte; times keep their fraction', async () => {
    const value = Buffer.from([1, 0, 0, 2, 0x0a, 0x3d, 0xff, 0]);
    const [first, second] = await readAll(
      archive({ name: 'a', pax: { 'SCHILY.xattr.security.capability': value, mtime: '1.25', uid: '3000000' } }, { name: 'b' }),
    );
    expect(first?.entry.xattrs.get('security.capability')).toEqual(value);
    expect(first?.entry).toMatchObject({ mtime: '1.25', uid: 3_000_000 });
    // A pax header counts for one entry only.
    expect(second?.entry.xattrs.size).toBe(0);
  });

  test('numbers beyond octal are read as base 256', async () => {
    const [found] = await readAll(archive({ name: 'a', patches: { 108: '\x80\0\0\0\x3b\x9a\xca\0' } }));
    expect(found?.entry.uid).toBe(1_000_000_000);
  });

  test('an old archive whose directories are names with a slash', async () => {
    const [found] = await readAll(archive({ name: 'dir/', type: '\0' }));
    expect(found?.entry.kind).toBe('directory');
  });

  test('sparse files: old GNU, pax 0.1 and pax 1.0', async () => {
    const gnu = {
      name: 'gnu',
      type: 'S',
      data: 'ab',
      patches: {
        257: 'ustar  \0',
        345: '\0',
        386: `${'0'.repeat(11)}\0`,
        398: '00000000002\0',
        410: '00000010000\0',
        422: `${'0'.repeat(11)}\0`,
        483: '00000010000\0',
      },
    };
    const pax01 = {
      name: 'x',
      data: 'cd',
      pax: { 'GNU.sparse.size': '4096', 'GNU.sparse.numblocks': '2', 'GNU.sparse.map': '0,2,4096,0', 'GNU.sparse.name': 'pax01' },
    };
    const pax10 = {
      name: 'x',
      data: 'rest',
      pax: { 'GNU.sparse.major': '1', 'GNU.sparse.minor': '0', 'GNU.sparse.name': 'pax10', 'GNU.sparse.realsize': '9' },
    };
    const found = await readAll(archive(gnu, pax01, pax10));
    const ranges = [
      { offset: 0, bytes: 2 },
      { offset: 4096, bytes: 0 },
    ];
    expect(found.map(({ entry }) => [entry.name, entry.sparse])).toEqual([
      ['gnu', { realBytes: 4096, ranges }],
      ['pax01', { realBytes: 4096, ranges }],
      ['pax10', { realBytes: 9, ranges: undefined }],
    ]);
  });
});

describe('what is not an archive is refused', () => {
  test.each<readonly [string, Buffer]>([
    ['a bad checksum', Buffer.concat([archive({ name: 'a' }).fill('Z', 0, 1), Buffer.alloc(512)])],
    ['an early end in a header', archive({ name: 'a' }).subarray(0, 300)],
    ['an early end in the data', entryBytes({ name: 'a', data: 'x'.repeat(600) }).subarray(0, 700)],
    ['a negative size', archive({ name: 'a', patches: { 124: '\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff' } })],
    ['a size beyond what numbers hold', archive({ name: 'a', patches: { 124: '\x80\0\0\0\x7f\xff\xff\xff\xff\xff\xff\xff' } })],
    ['an unknown type', archive({ name: 'a', type: 'M' })],
    ['a name without end', archive({ name: 'l', type: 'L', data: 'n'.repeat(5000) }, { name: 'a' })],
    ['a pax header without end', archive({ name: 'p', type: 'x', claimedSize: 2 * 1024 * 1024 })],
    ['a pax record with a false length', archive({ name: 'p', type: 'x', data: '99 path=x\n' }, { name: 'a' })],
    ['a global name', archive({ name: 'g', type: 'g', data: '12 path=etc\n' }, { name: 'a' })],
  ])('%s', async (_what, bytes) => {
    await expect(readAll(bytes)).rejects.toMatchObject({ kind: 'invalid' });
  });
});

test('written entries are read back unchanged', async () => {
  const entry: TarEntry = {
    kind: 'file',
    name: `${'n'.repeat(120)}\xe9`,
    linkName: '',
    mode: 0o6755,
    uid: 4_000_000_000,
    gid: 12,
    mtime: '-1.5',
    storedBytes: 3,
    deviceMajor: 0,
    deviceMinor: 0,
    xattrs: new Map([['user.x', Buffer.from('\n=\0', 'latin1')]]),
    sparse: undefined,
  };
  const link: TarEntry = { ...entry, kind: 'symlink', name: 'l', linkName: 't'.repeat(200), storedBytes: 0, mtime: '5', xattrs: new Map() };
  const bytes = Buffer.concat([encodeEntry(entry), Buffer.from('abc'), padding(3), encodeEntry(link), endOfArchive()]);
  expect(await readAll(bytes)).toEqual([
    { entry, data: 'abc' },
    { entry: link, data: '' },
  ]);
});
