import { Readable } from 'node:stream';
import { expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import { diskInMemory, sealed, vmaParts } from '../../../../../test/fixtures/images/foreign-guests.js';
import { Seeded } from '../../../../../test/simulation/seeded.js';
import { ByteSource } from '../archive/byte-source.js';
import { permanentTpmState } from './tpm-state.js';
import { readVmaExtents, readVmaHeader } from './vma.js';

/** The first has more clusters than an extent, and the second ends within a block. */
const DISKS = {
  a: Buffer.alloc(60 * 65_536)
    .fill(1, 4096, 80_000)
    .fill(2, 60 * 65_536 - 9),
  b: Buffer.alloc(66_048).fill(3, 60_000),
};
const PARTS = [...vmaParts('memory: 64\n', { a: diskInMemory(DISKS.a), b: diskInMemory(DISKS.b) })];

async function read(
  chunks: readonly Buffer[],
  onPiece: (device: string, at: number, data: Buffer) => void = () => undefined,
): Promise<void> {
  const source = new ByteSource(Readable.from(chunks));
  const header = await readVmaHeader(source);
  const sizes = new Map([...header.devices.values()].map(({ name, bytes }) => [name, bytes]));
  for await (const pieces of readVmaExtents(source, header))
    for (const { device, at, data } of pieces) {
      if (at + data.length > (sizes.get(device) ?? 0)) throw new Error('A piece is beyond its disk');
      onPiece(device, at, data);
    }
}

test('interleaved disks come out whole, and their zeros are not written', async () => {
  const copies = { a: Buffer.alloc(DISKS.a.length), b: Buffer.alloc(DISKS.b.length) };
  let written = 0;
  await read(PARTS, (device, at, data) => (written += data.copy(copies[device as 'a' | 'b'], at)));
  expect([copies.a.equals(DISKS.a), copies.b.equals(DISKS.b)]).toEqual([true, true]);
  expect(written).toBeLessThan(100_000);
});

const flipped = (part: number, at: number): Buffer[] =>
  PARTS.map((data, index) => (index === part ? Buffer.from(data).fill(0x55, at, at + 1) : data));

test.each([
  ['a changed header', flipped(0, 12_300), 'checksum of its header'],
  ['a changed extent', flipped(1, 47), 'checksum of the extent at byte 12800'],
  ['a missing last extent', PARTS.slice(0, -1), 'cut short: 3 clusters of "a" are missing'],
  ['a truncated extent', [Buffer.concat(PARTS).subarray(0, -1)], 'cut short: it ends within the extent'],
  ['a repeated extent', [...PARTS, ...PARTS.slice(-1)], 'twice'],
])('an archive with %s is refused', async (_, chunks, message) => {
  await expect(read(chunks)).rejects.toThrow(message);
});

test('headers with random fields and valid checksums are read within their disks, or refused as invalid', async () => {
  const fields = [4, 48, 52, 56, 2044, 3068, 4128, 4136, 4140, 4160, 4168, 4172, 12_288, 12_292];
  const outcomes = new Set<string>();
  for (let seed = 1; seed <= 400; seed++) {
    const random = new Seeded(seed);
    const part = random.between(0, PARTS.length - 1);
    const changed = Buffer.from(PARTS[part] ?? []);
    changed[part === 0 ? random.pick(fields) + random.between(0, 3) : random.between(4, 511)] = random.pick([0, 1, 2, 0x7f, 0xff]);
    const [header, sumAt] = part === 0 ? [changed, 32] : [changed.subarray(0, 512), 24];
    sealed(header.fill(0, sumAt, sumAt + 16), sumAt);
    const failure = (error: unknown): string => (error instanceof Fault ? error.kind : `${String(error)} for seed ${seed}`);
    outcomes.add(await read(PARTS.with(part, changed)).then(() => 'read', failure));
  }
  expect([...outcomes].sort()).toEqual(['invalid', 'read']);
});

test('the state of a TPM is taken only from within its store', () => {
  const store = (at: number, bytes: number): Buffer => {
    const data = Buffer.alloc(256, 7).fill('nilmptws\x01\0', 0, 10);
    data.writeUInt32LE(at, 12);
    data.writeUInt32LE(bytes, 16);
    return data;
  };
  expect(permanentTpmState(store(192, 2))).toEqual(Buffer.of(7, 7));
  expect(permanentTpmState(Buffer.alloc(256))).toBeUndefined();
  for (const damaged of [store(192, 65), store(2 ** 32 - 1, 1), Buffer.of(1)]) expect(() => permanentTpmState(damaged)).toThrow('damaged');
});
