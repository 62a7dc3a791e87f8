import { expect, test } from '@jest/globals';
import { requireFewValues } from './bounded-json.js';

test.each(['[1,2,3,4]', '[[[[]]]]', '{"a\\\\":{},"b":{}}'])('%s has more than three values', (json) => {
  expect(() => requireFewValues(json, 3)).toThrow('The JSON document has more than 3 values');
});

test('commas and brackets in strings do not count', () => {
  expect(() => requireFewValues('["{,,[\\",,,",1]', 3)).not.toThrow();
});
