import { expect, test } from '@jest/globals';
import { holds } from '../../../../../../test/simulation/holds.js';
import type { Seeded } from '../../../../../../test/simulation/seeded.js';
import { entriesOf, optionsIn, optionWith, withEntries } from './option-entries.js';

const some = <T>(random: Seeded, most: number, make: (index: number) => T): T[] =>
  Array.from({ length: 1 + random.below(most) }, (_, index) => make(index));

holds('any value comes back as it was written, and adds no key', (random) => {
  const pairs = some(
    random,
    4,
    (index) => [`key${index}`, some(random, 6, () => random.pick('a , = " { } \\ 1'.split(' '))).join('')] as const,
  );
  expect([...entriesOf(optionWith('-device', new Map(pairs)))]).toEqual(pairs);
});

holds('splitting a command line into options loses no word', (random) => {
  const words = some(random, 8, () => random.pick(['-S', '-device', 'a', 'b,c', '-', '']));
  expect(optionsIn(words).flat()).toEqual(words);
});

test('a changed JSON option keeps its lists and nested values', () => {
  const change = new Map([['size', '1G']]);
  expect(withEntries(['-object', '{"qom-type":"m","host-nodes":[0,2],"share":true}'], change)[1]).toBe(
    'qom-type=m,host-nodes=0,host-nodes=2,share=on,size=1G',
  );
  expect(withEntries(['-blockdev', '{"cache":{"direct":false}}'], change)[1]).toBe('cache.direct=off,size=1G');
});
