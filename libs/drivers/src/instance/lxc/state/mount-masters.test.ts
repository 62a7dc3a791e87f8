import { expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import { Seeded } from '../../../../../../test/simulation/seeded.js';
import { runSeed } from '../../../../../../tools/test/seed.mjs';
import { clearOuterMasters } from './mount-masters.js';

const varint = (value: number): number[] => (value < 128 ? [value] : [128 + (value % 128), ...varint(Math.floor(value / 128))]);
const paddedZero = (value: number): number[] => varint(value).map((byte) => byte & 0x80);

/** Its mount point looks like the field of a master. @param encode Writes the master. */
function entry(shared: number, master: number, encode = varint): Buffer {
  const message = [0x10, ...varint(2 ** 31), 0x3a, 2, 0x58, 9, 0x50, ...varint(shared), 0x58, ...encode(master)];
  return Buffer.from([message.length, 0, 0, 0, ...message]);
}

const image = (...entries: Buffer[]): Buffer => Buffer.concat([Buffer.alloc(8, 0x58), ...entries]);

test('a master stays only if a mount of the container, in any namespace, has that peer group', () => {
  const images = [image(entry(300, 70_000), entry(0, 5)), image(entry(0, 300), entry(0, 0)), image()];
  clearOuterMasters(images);
  expect(images).toEqual([image(entry(300, 70_000, paddedZero), entry(0, 0)), image(entry(0, 300), entry(0, 0)), image()]);
});

test.each([
  ['a cut length', [1, 0]],
  ['a cut message', [4, 0, 0, 0, 0x58, 1]],
  ['a cut number', [2, 0, 0, 0, 0x58, 0x80]],
  ['a text beyond its message', [2, 0, 0, 0, 0x3a, 5]],
  ['an unknown wire type', [2, 0, 0, 0, 0x5d, 1]],
])('%s is refused, and no image changes', (_, bytes) => {
  const sound = image(entry(0, 5));
  expect(() => clearOuterMasters([sound, image(Buffer.from(bytes))])).toThrow('unknown format');
  expect(sound).toEqual(image(entry(0, 5)));
});

test('any bytes give a Fault, or a result that a second run keeps', () => {
  const random = new Seeded(runSeed());
  for (let round = 0; round < 2_000; round++) {
    const whole = image(...Array.from({ length: random.between(1, 4) }, () => entry(random.below(300), random.below(300))));
    for (let left = random.below(4); left > 0; left--) whole[random.below(whole.length)] = random.pick([0, 0x80, 0xff, random.below(256)]);
    const bytes = random.chance(0.2) ? whole.subarray(0, random.below(whole.length)) : whole;
    try {
      clearOuterMasters([bytes]);
    } catch (error) {
      expect(error).toBeInstanceOf(Fault);
      continue;
    }
    const again = Buffer.from(bytes);
    clearOuterMasters([again]);
    expect(again.equals(bytes)).toBe(true);
  }
});
