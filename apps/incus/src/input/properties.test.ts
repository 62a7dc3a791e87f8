import { expect, test } from '@jest/globals';
import { setProperties } from './properties.js';

test('a misspelt property is refused', () => {
  expect(() => setProperties({}, 'ProfilePut', { descripton: 'x' })).toThrow('The property with tag "descripton" does not exist');
});
