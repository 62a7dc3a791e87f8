import { expect, test } from '@jest/globals';
import { labelsText } from './exposition.js';

test('text from a guest stays inside its label', () => {
  expect(labelsText({ mountpoint: 'a",x="\\\n' })).toBe(String.raw`mountpoint="a\",x=\"\\\n"`);
});
