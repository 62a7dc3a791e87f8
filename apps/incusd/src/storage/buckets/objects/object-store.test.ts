import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { makeMemoryFolder } from '../../../../../../test/fixtures/memory-folder.js';
import { Seeded } from '../../../../../../test/simulation/seeded.js';
import { BLOCK_BYTES, measure } from './bucket-space.js';
import { MultipartUploads } from './multipart-uploads.js';
import { listObjects } from './object-listing.js';
import { keyError } from './object-names.js';
import { contentOf } from './object-staging.js';
import { ObjectStore } from './object-store.js';
import { sortedNames } from './sorted-directory.js';

const { signal } = new AbortController();
let volume: string;
let store: ObjectStore;
beforeEach(async () => {
  volume = makeMemoryFolder('incus-ts-bucket-');
  store = await ObjectStore.open(volume, signal);
});
afterEach(() => rmSync(volume, { recursive: true }));

function plant(name: string, content: string): void {
  mkdirSync(dirname(join(volume, name)), { recursive: true });
  writeFileSync(join(volume, name), content);
}

async function textOf(key: string): Promise<string | undefined> {
  const object = await store.read(key);
  if (object === undefined) return undefined;
  try {
    return Buffer.concat(await Readable.from(object.content(signal)).toArray()).toString();
  } finally {
    await object.close();
  }
}

async function listed(prefix = '', delimiter = '', count = 1000): Promise<string[]> {
  const all: string[] = [];
  for (let after: string | undefined = ''; after !== undefined;) {
    const page = await listObjects(store, { prefix, delimiter, after, count }, signal);
    all.push(...[...page.objects.map(({ key }) => key), ...page.prefixes].sort(byBytes));
    after = page.next;
  }
  return all;
}

const byBytes = (a: string, b: string): number => Buffer.compare(Buffer.from(a), Buffer.from(b));

test.each([1, 2, 3])('listings and the used space match a model after random writes and deletions (seed %i)', async (seed) => {
  const random = new Seeded(seed);
  const word = (): string => random.pick(['a', 'a-', 'a.b', 'a0', 'é', '\uff5e', '😀', 'x.tmp']);
  const model = new Set<string>();
  store.space.limit = 1 << 30;
  for (let step = 0; step < 120; step++) {
    const key = `${Array.from({ length: random.between(1, 3) }, word).join('/')}${random.chance(0.1) ? '/' : ''}`;
    if (model.size > 0 && random.chance(0.25)) {
      const gone = random.pick([...model]);
      model.delete(gone);
      await store.remove(gone);
    } else if ([...model].some((other) => other.startsWith(`${key}/`) || key.startsWith(`${other}/`)))
      await expect(store.write(key, contentOf(key))).rejects.toThrow('cannot be stored');
    else model.add((await store.write(key, contentOf(key))).key ?? '');
  }
  expect(store.space.used).toBe(await measure(store.data, signal));
  for (let round = 0; round < 25; round++) {
    const [prefix, delimiter] = [random.pick(['', '', 'a', `${word()}/`, `${word()}/a`]), random.pick(['', '/', '/', '-', '/a'])];
    const grouped = [...model]
      .filter((key) => key.startsWith(prefix))
      .map((key) => {
        const at = delimiter === '' ? -1 : key.indexOf(delimiter, prefix.length);
        return at < 0 ? key : key.slice(0, at + delimiter.length);
      });
    const expected = [...new Set(grouped)].sort(byBytes);
    expect([prefix, delimiter, await listed(prefix, delimiter, random.between(1, 9))]).toEqual([prefix, delimiter, expected]);
  }
  for (const key of model) await store.remove(key);
  expect([store.space.used, readdirSync(store.data)]).toEqual([0, []]);
});

test('a directory that is larger than a batch is returned in order', async () => {
  const names = Array.from({ length: 50 }, (_, at) => `n${at}`);
  for (const name of names) plant(`data/${name}`, '');
  expect(await Readable.from(sortedNames(store.data, 'n2', 7)).toArray()).toEqual(names.sort().filter((name) => name >= 'n2'));
});

test('a key that is accepted stays below the data directory', () => {
  const random = new Seeded(5);
  const keys = Array.from({ length: 2000 }, () =>
    Array.from({ length: random.between(1, 6) }, () => random.pick(['a', '.', '..', '/', '/', '\0', '.uploads', '.meta'])).join(''),
  );
  const accepted = keys.filter((key) => keyError(key) === undefined);
  expect(accepted.length).toBeGreaterThan(100);
  expect(accepted.filter((key) => join('/data', key) !== `/data/${key}` || /^\.uploads(\/|$)|\.meta$|\0/.test(key))).toEqual([]);
});

test('links in the volume are not read, listed, written through or deleted through', async () => {
  plant('outside/secret', 'secret');
  mkdirSync(store.data);
  symlinkSync(join(volume, 'outside'), join(store.data, 'directory'));
  symlinkSync(join(volume, 'outside/secret'), join(store.data, 'file'));
  expect([await textOf('file'), await textOf('directory/secret'), await listed(), await listed('directory/')]).toEqual([
    undefined,
    undefined,
    [],
    [],
  ]);
  await expect(store.write('directory/new/x', contentOf('x'))).rejects.toThrow('cannot be stored');
  await store.remove('directory/secret');
  await store.write('file', contentOf('own'));
  expect([readdirSync(join(volume, 'outside')), readFileSync(join(volume, 'outside/secret'), 'utf8')]).toEqual([['secret'], 'secret']);
});

test('the files of Incus are read, with its leftovers and without metadata', async () => {
  plant('data/a', 'abc');
  plant(
    'data/a.meta',
    '{"content_type":"text/plain","etag":"e","size":3,"last_modified":"2026-01-02T03:04:05.123456789Z","user_meta":{"K":"v"}}',
  );
  plant('data/converted', 'abc');
  plant('data/half.tmp', 'ab');
  plant('data/emptied/gone.meta', '{}');
  expect(await listed('', '/')).toEqual(['a', 'converted']);
  expect(await store.describe('a')).toMatchObject({ content_type: 'text/plain', etag: 'e', user_meta: { K: 'v' } });
  expect([(await store.describe('converted'))?.etag, await textOf('half.tmp')]).toEqual(['900150983cd24fb0d6963f7d28e17f72', undefined]);
  await store.write('emptied', contentOf('x'));
  expect(await textOf('emptied')).toBe('x');
  mkdirSync(join(volume, 'minio'));
  await expect(ObjectStore.open(volume, signal)).rejects.toThrow('MinIO');
});

test('a damaged block fails every read that needs it, and no other', async () => {
  const MIB = 1024 ** 2;
  const text = 'abcdefg'.repeat(MIB / 2);
  await store.write('k', contentOf(text));
  plant('data/k', `${text.slice(0, MIB + 5)}X${text.slice(MIB + 6)}`);
  const object = await store.read('k');
  const range = (start: number, bytes: number): Promise<unknown> =>
    Readable.from(object?.content(signal, start, bytes) ?? [])
      .toArray()
      .then((pieces) => Buffer.concat(pieces).toString() === text.slice(start, start + bytes), String);
  const damaged = expect.stringContaining('"k" is damaged');
  expect([await range(3, MIB - 3), await range(2 * MIB + 1, 1.5 * MIB - 1), await range(MIB - 1, 2), await range(2 * MIB - 1, 1)]).toEqual([
    true,
    true,
    damaged,
    damaged,
  ]);
  await object?.close();
});

test('an object of release 0.2.0 is verified by its ETag, and a damaged one can be listed and replaced', async () => {
  plant('data/k.meta', '{"etag":"900150983cd24fb0d6963f7d28e17f72","size":3,"last_modified":"2026-01-02T03:04:05Z","key":"k"}');
  plant('data/k', 'abc');
  expect(await textOf('k')).toBe('abc');
  for (const content of ['abd', 'ab', '', 'abcd']) {
    plant('data/k', content);
    await expect(textOf('k')).rejects.toThrow('is damaged');
  }
  expect(await listed()).toEqual(['k']);
  await store.write('k', contentOf('new'));
  expect(await textOf('k')).toBe('new');
});

test('a completion can be repeated with the same parts, until the object is replaced', async () => {
  const uploads = new MultipartUploads(store);
  const upload = { key: 'big', id: await uploads.begin('big', {}) };
  const { etag } = await uploads.writePart(upload, 1, contentOf('part'));
  const meta = await uploads.complete(upload, [{ number: 1, etag }], undefined, signal);
  const exists = (): Promise<void> => Promise.reject(new Error('If-None-Match'));
  expect(await uploads.complete(upload, [{ number: 1, etag }], exists, signal)).toEqual(meta);
  await expect(uploads.complete(upload, [{ number: 1, etag: '0'.repeat(32) }], undefined, signal)).rejects.toThrow('does not exist');
  await store.write('big', contentOf('part'));
  await expect(uploads.complete(upload, [{ number: 1, etag }], undefined, signal)).rejects.toThrow('does not exist');
});

test('a reader beside the writer gets content and metadata of the same write', async () => {
  const reader = await ObjectStore.open(volume, signal, 'reader');
  await store.write('k', contentOf('first'));
  const writer = { isDone: false };
  const writes = (async () => {
    for (let count = 0; count < 100; count++) await store.write('k', contentOf(String(count).padStart(5)));
  })().finally(() => (writer.isDone = true));
  while (!writer.isDone) {
    const object = (await reader.read('k'))!;
    expect(Buffer.concat(await Readable.from(object.content(signal)).toArray())).toHaveLength(5);
    await object.close();
  }
  await writes;
  // Between the two renames of a write, or after a crash there.
  writeFileSync(join(volume, 'data/k'), 'new');
  writeFileSync(join(volume, '.staging/x.meta'), NEW_META);
  expect((await reader.describe('k'))?.etag).toBe('new');
  expect(readdirSync(join(volume, '.staging'))).toEqual(['x.meta']);
});

const NEW_META = '{"etag":"new","size":3,"last_modified":"2026-01-02T03:04:05Z","key":"k"}';

test.each([
  ['while the content is written', { '.staging/1': 'n' }, 'old'],
  ['while the metadata is written', { '.staging/1': 'new', '.staging/1.meta': '{"et' }, 'old'],
  ['before the first rename', { '.staging/1': 'new', '.staging/1.meta': NEW_META }, 'old'],
  ['between the renames', { 'data/k': 'new', '.staging/1.meta': NEW_META }, 'new'],
])('after a crash %s, content and metadata belong together', async (_step, files, version) => {
  await store.write('k', contentOf('old'), { etag: 'old' });
  for (const [name, content] of Object.entries(files)) plant(name, content);
  store = await ObjectStore.open(volume, signal);
  expect([await textOf('k'), (await store.describe('k'))?.etag, existsSync(join(volume, '.staging'))]).toEqual([version, version, false]);
});

test('a write that is too short, too long or breaks off leaves the old object, and frees its reservation', async () => {
  store.space.limit = 4 * BLOCK_BYTES;
  await store.write('k', contentOf('old'));
  const broken = new Readable({ read: () => void broken.destroy(new Error('gone')) });
  for (const chunks of [[Buffer.from('ab')], [Buffer.from('abcd')], broken])
    await expect(store.write('k', { bytes: 3, chunks })).rejects.toThrow(/announced|gone/);
  expect([await textOf('k'), readdirSync(join(volume, '.staging'))]).toEqual(['old', []]);
  await store.write('other', contentOf('x'));
});

test('writes at the same time, empty objects, directories and parts cannot exceed the size', async () => {
  store.space.limit = 10 * BLOCK_BYTES;
  const outcomes = await Promise.allSettled(Array.from({ length: 20 }, (_, at) => store.write(`k${at}`, contentOf(''))));
  expect(outcomes.filter(({ status }) => status === 'fulfilled')).toHaveLength(10);
  for (const key of await listed()) await store.remove(key);
  await expect(store.write(`${'d/'.repeat(10)}k`, contentOf(''))).rejects.toThrow('exceed');

  const uploads = new MultipartUploads(store);
  const upload = { key: 'big', id: await uploads.begin('big', {}) };
  const part = contentOf('x'.repeat(4 * BLOCK_BYTES));
  const { etag } = await uploads.writePart(upload, 1, part);
  await expect(uploads.writePart(upload, 2, part)).rejects.toThrow('exceed');
  await uploads.complete(upload, [{ number: 1, etag }], undefined, signal);
  expect([store.space.used, await listed(), await uploads.list()]).toEqual([5 * BLOCK_BYTES, ['big'], []]);
});

test('an object that fills the bucket can be replaced, by one write at a time', async () => {
  store.space.limit = 10 * BLOCK_BYTES;
  const content = contentOf('x'.repeat(8 * BLOCK_BYTES));
  await store.write('k', content);
  const outcomes = await Promise.allSettled([store.write('k', content), store.write('k', content)]);
  expect(outcomes.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
  async function* losingItsRoom(): AsyncGenerator<Buffer> {
    await store.remove('k');
    await store.write('other', content);
    yield* content.chunks;
  }
  await expect(store.write('k', { ...content, chunks: losingItsRoom() })).rejects.toThrow('exceed');
  expect([store.space.used, await listed()]).toEqual([9 * BLOCK_BYTES, ['other']]);
});

test('a large directory is counted although the request aborts, and its cached listing follows changes', async () => {
  const names = Array.from({ length: 1100 }, (_, at) => `n${at}`).sort();
  for (const name of names) plant(`data/${name}`, '');
  store.space.limit = 1 << 30;
  await expect(store.awaitCount(AbortSignal.abort())).rejects.toThrow('aborted');
  await store.awaitCount(signal, false);
  expect(store.space.used).toBe(1100 * BLOCK_BYTES);

  const all = (): Promise<string[]> => Readable.from(sortedNames(store.data, '')).toArray();
  await all();
  // Only a second read of the directory would find it.
  plant('data/unreported', '');
  for (const key of ['a/b/c', 'gone/x', 'z']) await store.write(key, contentOf(''));
  for (const key of ['n0', 'gone/x']) await store.remove(key);
  expect(await all()).toEqual(['a/', ...names.slice(1), 'z']);
});

test('a bucket of a newer version is refused by name, and its staged files stay', async () => {
  plant('formats.json', '{"bucket":2}');
  plant('.staging/new', 'content');
  await expect(ObjectStore.open(volume, signal)).rejects.toThrow('version 2 of the format "bucket"');
  expect(readdirSync(join(volume, '.staging'))).toEqual(['new']);
});
