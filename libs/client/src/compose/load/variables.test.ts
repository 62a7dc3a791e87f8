import { expect, test } from '@jest/globals';
import { Seeded } from '../../../../../test/simulation/seeded.js';
import { Variables } from './variables.js';

const variables = new Variables(new Map(Object.entries({ A: 'a', E: '' })));

test('variables have the operators of Compose', () => {
  expect(variables.expand('$A ${A}x ${E:-d} [${E-d}] ${N:-${A:+{y}}} $$A 5$ $1')).toBe('a ax d [] {y} $A 5$ $1');
});

test('any text survives with its dollar signs doubled, and otherwise expands or is refused by a message about variables', () => {
  const random = new Seeded(1);
  const pieces = ['$', '${', '}', '{', 'A', 'N', ':-', '?', '+', ' '];
  const outcome = (text: string): string => {
    try {
      return `variables: ${variables.expand(text)}`;
    } catch (error) {
      return (error as Error).message;
    }
  };
  for (let round = 0; round < 2000; round++) {
    const text = Array.from({ length: random.below(10) }, () => random.pick(pieces)).join('');
    expect(variables.expand(text.split('$').join('$$'))).toBe(text);
    expect(outcome(text)).toMatch(/variable/);
  }
});
