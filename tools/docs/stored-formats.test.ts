import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { STORED_FORMATS } from '@incus/base/stored-formats.js';

test('the manual lists every stored format with its version', () => {
  const page = readFileSync(join(import.meta.dirname, '../../docs/reference/stored-formats.md'), 'utf8');
  const rows = Array.from(page.matchAll(/^\| `([\w-]+)` \| (\d+) \|/gm), ([, name, version]) => [name, Number(version)]);
  expect(rows).toEqual(Object.entries(STORED_FORMATS));
});
