import { expect, jest, test } from '@jest/globals';
import { Seeded } from '../../../../../../test/simulation/seeded.js';
import { CODES, countedText, readQuery, shorts, type Transport, TYPES, wireName, writeReply } from './dns-wire.js';

const queryFor = (name: Buffer, udpBytes?: number): Buffer =>
  Buffer.concat([
    shorts(7, 0x0100, 1, 0, 0, udpBytes === undefined ? 0 : 1),
    name,
    shorts(TYPES.A, 1),
    ...(udpBytes === undefined ? [] : [Buffer.alloc(1), shorts(TYPES.OPT, udpBytes, 0, 0, 0)]),
  ]);

test('a dot within a label does not make an allowed name', () => {
  expect(readQuery(queryFor(Buffer.concat([countedText('A.b'), wireName('test')])))?.name).toBe('a?b.test');
});

test('a name is read only up to the greatest length', () => {
  const withLabels = (count: number): Buffer => queryFor(wireName('a.'.repeat(count)));
  expect([readQuery(withLabels(127))?.name.length, readQuery(withLabels(128))]).toEqual([253, undefined]);
  const long = withLabels(30_000);
  const readLabel = jest.spyOn(long, 'toString');
  expect(readQuery(long)).toBeUndefined();
  expect(readLabel).toHaveBeenCalledTimes(128);
});

test('any bytes give a plain name and a short reply, or no query', () => {
  const random = new Seeded(145);
  for (let round = 0; round < 10_000; round++) {
    const bytes = queryFor(wireName('git.example.test'), 4_096);
    for (let left = random.below(4); left > 0; left--) bytes[random.below(bytes.length)] = random.below(256);
    const query = readQuery(bytes.subarray(0, bytes.length - random.below(20)));
    if (query === undefined) continue;
    expect(query.name).toMatch(/^[a-z0-9_?.-]*$/);
    expect(writeReply(query, { code: CODES.unknown }, 'udp').length).toBeLessThanOrEqual(query.head.length + 11);
  }
});

test.each<[Transport, number | undefined, number]>([
  ['udp', undefined, 30],
  ['udp', 4_096, 74],
  ['tcp', undefined, 100],
])('a reply by %s with the EDNS size %s has %d of 100 addresses, and says if it is cut', (transport, udpBytes, count) => {
  const query = readQuery(queryFor(wireName('a.test'), udpBytes));
  const reply = query && writeReply(query, { code: CODES.ok, records: Array.from({ length: 100 }, () => Buffer.alloc(4)) }, transport);
  expect([reply?.readUInt16BE(6), Boolean((reply?.readUInt16BE(2) ?? 0) & 0x0200)]).toEqual([count, count < 100]);
});
