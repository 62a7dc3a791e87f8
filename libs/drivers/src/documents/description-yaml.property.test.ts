import { describe, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { holds } from '../../../../test/simulation/holds.js';
import type { Seeded } from '../../../../test/simulation/seeded.js';
import { descriptionYaml } from './description-yaml.js';

const PIECES = [
  ...['a', 'Z', '0', '7', 'ü', '漢', '🦭', ' ', '  ', '\n', '\n\n', '\r', '\t', '\u0000', '\u0085', '\u2028', '\ufeff'],
  ...[
    '"',
    "'",
    '\\',
    '#',
    ' #',
    ':',
    ': ',
    '-',
    '- ',
    '?',
    '!',
    '&',
    '*',
    '|',
    '>',
    '%',
    '@',
    '`',
    '{',
    '}',
    '[',
    ']',
    ',',
    '~',
    '=',
    '<<',
  ],
];
const WORDS = ['yes', 'No', 'on', 'y', 'TRUE', 'null', '~', '', '1_000', '0x1f', '1:20', '.inf', '2026-12-22', '<<', '---', '...', 'name'];

const text = (random: Seeded): string =>
  random.chance(0.3) ? random.pick(WORDS) : Array.from({ length: random.below(9) }, () => random.pick(PIECES)).join('');
const scalar = (random: Seeded): unknown => (random.chance(0.8) ? text(random) : random.pick([true, false, null, 0, 42, -7]));
function value(random: Seeded, depth: number): unknown {
  if (depth === 0 || random.chance(0.5)) return scalar(random);
  if (random.chance(0.6)) return map(random, depth - 1);
  return Array.from({ length: random.below(4) }, () => (random.chance(0.5) ? map(random, depth - 1) : scalar(random)));
}
const map = (random: Seeded, depth: number): Record<string, unknown> =>
  Object.fromEntries(Array.from({ length: random.below(5) }, () => [text(random), value(random, depth)]));

describe('a description', () => {
  holds('is read as it was written, by YAML 1.1 as by 1.2', (random) => {
    for (let round = 0; round < 8; round++) {
      const described = { ...map(random, 4), last: text(random) };
      const yaml = descriptionYaml(described);
      for (const version of ['1.1', '1.2'] as const) expect(parse(yaml, { version, merge: false })).toEqual(described);
    }
  });

  test('keeps texts of several lines readable, and leaves out what is undefined', () => {
    const yaml = descriptionYaml({
      config: { 'user.user-data': '#cloud-config\npackages:\n- vim\n', gone: undefined },
      devices: {},
      profiles: ['a'],
    });
    expect(yaml).toBe('config:\n  user.user-data: |\n    #cloud-config\n    packages:\n    - vim\ndevices: {}\nprofiles:\n- a\n');
  });
});
