import { expect, test } from '@jest/globals';
import { Seeded } from '../../../../test/simulation/seeded.js';
import { BlockSum, polynomial } from './restic-sealing.js';

test('Poly1305 gives the tag of the example in RFC 8439', () => {
  const number = (hex: string): bigint => BigInt(`0x${Buffer.from(hex, 'hex').reverse().toString('hex')}`);
  const sum = polynomial(number('85d6be7857556d337f4452fe42d506a8'), Buffer.from('Cryptographic Forum Research Group'));
  expect(BigInt.asUintN(128, sum + number('0103808afb0db2fd4abff6af4149f51b'))).toBe(number('a8061dc1305136c6c22b8baf0c0127a9'));
});

test('the sum of blocks is Poly1305 for r = 1, however the text is cut', () => {
  const random = new Seeded(29);
  for (let round = 0; round < 200; round++) {
    const chunks = Array.from({ length: random.below(8) }, () =>
      Buffer.from(Array.from({ length: random.below(70) }, () => random.below(256))),
    );
    const sum = new BlockSum();
    for (const chunk of chunks) sum.add(chunk);
    expect(sum.value).toBe(polynomial(1n, Buffer.concat(chunks)));
  }
});
