import { describe, expect, test } from '@jest/globals';
import { holds, same } from '../../../../../test/simulation/holds.js';
import type { Seeded } from '../../../../../test/simulation/seeded.js';
import { receiveJson } from './body.js';
import { JsonShape } from './json-shape.js';

function problemOf(text: string, chunkBytes = text.length + 1): string | undefined {
  const shape = new JsonShape();
  const bytes = Buffer.from(text);
  for (let at = 0; at < bytes.length; at += chunkBytes) shape.add(bytes.subarray(at, at + chunkBytes));
  return shape.problem;
}

const keys = (count: number): string => `{${Array.from({ length: count }, (_, at) => `"k${at}":""`).join()}}`;
const nested = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth);

describe('a request body out of all proportion is refused before it is parsed', () => {
  test.each([
    ['depth', nested(100), `[${nested(100)}]`, 'more than 100 levels of nested objects and lists'],
    ['keys', keys(10_000), keys(10_001), 'an object with more than 10000 keys'],
    ['values', `[${'1,'.repeat(109_998)}1]`, `[${'1,'.repeat(109_999)}1]`, 'more than 110000 values'],
  ])('%s', async (_what, good, bad, problem) => {
    expect([problemOf(good), problemOf(bad)]).toEqual([undefined, problem]);
    const body = async function* (): AsyncGenerator<Buffer> {
      yield Buffer.from(bad);
    };
    await expect(receiveJson(body())).rejects.toThrow(`The request body has ${problem}`);
  });
});

function randomJson(random: Seeded, depth: number): unknown {
  const text = Array.from({ length: random.below(6) }, () => random.pick(['"', '\\', '{', '[', ',', ']', '}', 'a', 'ü'])).join('');
  if (depth === 0 || random.chance(0.3)) return text;
  const values = Array.from({ length: random.below(5) }, () => randomJson(random, depth - 1));
  return random.chance(0.5) ? values : Object.fromEntries(values.map((value, at) => [`${at}${text}`, value]));
}

holds('what is in strings counts for nothing, wherever the text is cut', (random) => {
  const inside = JSON.stringify(randomJson(random, 4));
  // One level more than there may be around it, and none more.
  const levels = depthOf(JSON.parse(inside));
  const around = (depth: number): string => `${'['.repeat(depth)}${inside}${']'.repeat(depth)}`;
  const chunk = random.between(1, 7);
  same(problemOf(around(100 - levels), chunk), undefined, inside);
  same(problemOf(around(101 - levels), chunk) === undefined, false, inside);
});

const depthOf = (value: unknown): number =>
  typeof value === 'object' && value !== null ? 1 + Math.max(0, ...Object.values(value).map(depthOf)) : 0;
