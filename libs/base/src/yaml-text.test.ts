import { expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { formatYaml } from './yaml-text.js';

// The fingerprint of an imported disk covers its metadata.yaml, so a different layout would change the fingerprint.
test('the layout is stable: double quotes, indented lists, no folding, no aliases, no undefined properties', () => {
  const list = ['a'];
  const long = 'word '.repeat(30).trim();
  expect(formatYaml({ cpu: '2', flag: 'true', size: '2048MiB', date: 1, long, list, again: list, empty: {}, gone: undefined })).toBe(
    `cpu: "2"\nflag: "true"\nsize: 2048MiB\ndate: 1\nlong: ${long}\nlist:\n  - a\nagain:\n  - a\nempty: {}\n`,
  );
});

test.each(['1.1', '1.2'] as const)('strings that look like other types stay strings in YAML %s', (version) => {
  const strings = ['yes', 'n', 'off', '~', '', '12.10', '1_000', '0o17', '1:20', '1e3', '2026-12-22', '<<', '[::1]:8443', ' a\nb\n'];
  const value = Object.fromEntries(strings.map((text) => [text, text]));
  expect(parse(formatYaml(value), { version, merge: false })).toEqual(value);
});
