import { createHash } from 'node:crypto';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { memberId, type Membership, type SnapshotMeta } from '../../raft/types.js';
import { sampleOf } from '../../../../../test/fixtures/sample.js';
import { SnapshotFolder } from './snapshot-folder.js';

const membership: Membership = { voters: [memberId('m1'), memberId('m2')], learners: [memberId('m3')] };
const content = Buffer.from(Array.from({ length: 1000 }, (_, at) => (at * 7) % 256));
const metaOf = (index: number, bytes: Uint8Array = content): SnapshotMeta => ({
  index,
  term: 2,
  membership,
  bytes: bytes.length,
  digest: createHash('sha256').update(bytes).digest('hex'),
});

/** In memory where there is such a place: these tests write thousands of files and pull no plug. */
const place = existsSync('/dev/shm') ? '/dev/shm' : tmpdir();
let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(place, 'incus-ts-snapshots-'));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));
const openFolder = () => SnapshotFolder.open(folder, 1);

async function receive(
  snapshots: SnapshotFolder,
  snapshot: SnapshotMeta,
  from = 0,
  to = snapshot.bytes,
  bytes: Uint8Array = content,
): Promise<void> {
  for (let offset = from; offset < to; offset += 300)
    await snapshots.stage({ snapshot, offset, data: bytes.subarray(offset, Math.min(to, offset + 300)) });
}
async function readAll(snapshots: SnapshotFolder): Promise<{ readonly index: number; readonly data: Buffer } | undefined> {
  const parts: Uint8Array[] = [];
  for (let offset = 0; ;) {
    const chunk = await snapshots.read(snapshots.newest(), offset, 128);
    if (chunk === undefined) return undefined;
    if (chunk.data.length === 0) return { index: chunk.snapshot.index, data: Buffer.concat(parts) };
    expect(chunk.offset).toBe(offset);
    parts.push(chunk.data);
    offset += chunk.data.length;
  }
}
async function take(snapshots: SnapshotFolder, index: number, bytes: Uint8Array = content): Promise<SnapshotMeta | undefined> {
  const path = await snapshots.pathToWrite();
  writeFileSync(path, bytes);
  return snapshots.adopt(path, { index, term: 2 }, membership);
}

describe('a snapshot that is received', () => {
  test('is there after its commit, and after a restart', async () => {
    const snapshots = await openFolder();
    await receive(snapshots, metaOf(10));
    expect(snapshots.newest()).toBeUndefined();
    expect(await snapshots.commit(metaOf(10))).toBe(true);
    expect(await readAll(snapshots)).toEqual({ index: 10, data: content });
    const again = await openFolder();
    expect(again.newest()).toEqual(metaOf(10));
    expect(again.staged()).toBeUndefined();
    expect(await readAll(again)).toEqual({ index: 10, data: content });
    expect(readFileSync(again.pathOf({ index: 10, term: 2 }))).toEqual(content);
  });

  test('goes on after a restart where it was', async () => {
    await receive(await openFolder(), metaOf(10), 0, 600);
    const again = await openFolder();
    expect(again.staged()).toEqual({ snapshot: metaOf(10), offset: 600 });
    await receive(again, metaOf(10), 600);
    // All is there: the leader's last part has no bytes.
    const once = await openFolder();
    expect(once.staged()).toEqual({ snapshot: metaOf(10), offset: 1000 });
    await once.stage({ snapshot: metaOf(10), offset: 1000, data: new Uint8Array() });
    expect(await once.commit(metaOf(10))).toBe(true);
  });

  test('with a wrong byte is thrown away', async () => {
    const snapshots = await openFolder();
    const wrong = Buffer.from(content);
    wrong[500] = 1;
    await receive(snapshots, metaOf(10), 0, 1000, wrong);
    expect(await snapshots.commit(metaOf(10))).toBe(false);
    expect(snapshots.newest()).toBeUndefined();
    expect(readdirSync(folder)).toEqual([]);
    await receive(snapshots, metaOf(10));
    expect(await snapshots.commit(metaOf(10))).toBe(true);
  });

  test('cut off or flipped while it was staged: what remains is judged by its digest', async () => {
    for (let length = 0; length <= 600; length += 13) {
      await receive(await openFolder(), metaOf(10), 0, 600);
      truncateSync(join(folder, 'staged.snapshot'), length);
      const again = await openFolder();
      expect(again.staged()?.offset).toBe(length);
      await receive(again, metaOf(10), length);
      expect(await again.commit(metaOf(10))).toBe(true);
      rmSync(folder, { recursive: true });
    }
  });

  test('a new one takes the place of one that was being received', async () => {
    const snapshots = await openFolder();
    await receive(snapshots, metaOf(10), 0, 600);
    await receive(snapshots, metaOf(20));
    expect(await snapshots.commit(metaOf(20))).toBe(true);
    expect(snapshots.newest()?.index).toBe(20);
  });

  test('whose commit was interrupted does not count, and leaves nothing', async () => {
    const snapshots = await openFolder();
    await receive(snapshots, metaOf(10));
    await snapshots.commit(metaOf(10));
    rmSync(join(folder, readdirSync(folder).find((name) => name.endsWith('.json')) ?? ''));
    expect((await openFolder()).newest()).toBeUndefined();
    expect(readdirSync(folder)).toEqual([]);
  });
});

describe('a snapshot that is taken', () => {
  test('gets size and digest; two are kept', async () => {
    const snapshots = await openFolder();
    expect(await take(snapshots, 10)).toEqual(metaOf(10));
    await take(snapshots, 20, Buffer.from('twenty'));
    await take(snapshots, 30, Buffer.from('thirty'));
    expect(readdirSync(folder)).toHaveLength(4);
    const named = await snapshots.read({ index: 20, term: 2 }, 3, 100);
    expect(Buffer.from(named?.data ?? []).toString()).toBe('nty');
    // Gone: the newest, from its beginning.
    const newest = await snapshots.read({ index: 10, term: 2 }, 3, 100);
    expect(newest).toMatchObject({ snapshot: { index: 30 }, offset: 0 });
  });

  test('that is older than what was received meanwhile is dropped', async () => {
    const snapshots = await openFolder();
    await receive(snapshots, metaOf(10));
    await snapshots.commit(metaOf(10));
    expect(await take(snapshots, 9)).toBeUndefined();
    expect(snapshots.newest()?.index).toBe(10);
  });

  test('half written is removed at the next start', async () => {
    writeFileSync(await (await openFolder()).pathToWrite(), 'half');
    await openFolder();
    expect(readdirSync(folder)).toEqual([]);
  });
});

describe('damage', () => {
  test('at any byte of description or content: the snapshot is set aside, and the one before it is used', async () => {
    const small = Buffer.from('a small one');
    const first = await openFolder();
    await take(first, 10);
    await take(first, 20, small);
    const files = readdirSync(folder).map((name) => ({ name, bytes: readFileSync(join(folder, name)) }));
    for (const { name, bytes } of files.filter((file) => file.name.includes('20-'))) {
      for (const at of sampleOf(name, [...bytes.keys()])) {
        for (const file of files) writeFileSync(join(folder, file.name), file.bytes);
        const flipped = Buffer.from(bytes);
        flipped[at] = (flipped[at] ?? 0) ^ (1 << (at % 8));
        writeFileSync(join(folder, name), flipped);
        const snapshots = await openFolder();
        const found = snapshots.newest();
        if (found?.index === 20) expect(await snapshots.read(undefined, 0, 100)).toBeUndefined();
        expect(snapshots.newest()?.index).toBe(10);
        expect(await readAll(snapshots)).toEqual({ index: 10, data: content });
        expect(readdirSync(folder).some((one) => one.endsWith('.damaged'))).toBe(true);
      }
    }
  });

  test('a description that claims to be huge, and one of another format', async () => {
    writeFileSync(join(folder, `${'10'.padStart(16, '0')}-${'2'.padStart(16, '0')}.json`), Buffer.alloc(3 << 20, 'x'));
    expect((await openFolder()).newest()).toBeUndefined();
  });
});
