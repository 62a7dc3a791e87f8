import { expect, test } from '@jest/globals';
import { draftOf, yamlOf } from './yaml.js';

const ORIGINAL = { description: '', ephemeral: false, profiles: ['default'], config: { 'user.a': 'b' } };

test('every text survives the way to YAML and back', () => {
  const parts = ['', ' ', '\n', '\t', '\r\n', '#', ': ', '- ', '"', "'", 'null', '~', 'yes', '1.10', '0x1', '|', '*a', 'ü', '---', '{'];
  for (const first of parts)
    for (const second of parts) {
      const draft = { ...ORIGINAL, description: `${first}${second}`, config: { [`user.${second}${first}`]: `${first}x${second}` } };
      expect(draftOf(yamlOf(draft), ORIGINAL)).toEqual(draft);
    }
});

test('values stay as they were typed, and deleted fields become empty', () => {
  expect(draftOf('ephemeral: yes\r\nconfig:\r\n  user.v: 1.10\r\n  user.on: true\r\n', ORIGINAL)).toEqual({
    description: '',
    ephemeral: true,
    profiles: [],
    config: { 'user.v': '1.10', 'user.on': 'true' },
  });
});

test('a key that holds anchors is left out', () => {
  expect(draftOf('common: &c {user.a: b}\nconfig: *c\nprofiles: [default]\n', ORIGINAL)).toEqual(ORIGINAL);
});

test.each([
  ['', 'Expected a map'],
  ['confg: {}', 'Unknown field "confg"'],
  ['ephemeral: maybe', '"ephemeral" must be true or false'],
  ['profiles: default', '"profiles" must be a list'],
  ['config: [', 'line'],
])('%j is refused', (text, message) => {
  expect(() => draftOf(text, ORIGINAL)).toThrow(message);
});
