import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect } from '@jest/globals';
import { lacks, testUnless } from '../../../../../test/fixtures/skip.js';
import { probeDisk } from './disk-list.js';

const directory = mkdtempSync(join(tmpdir(), 'disk-list-'));
afterAll(() => rmSync(directory, { recursive: true }));

testUnless(lacks('wipefs')).each([
  ['zeros', Buffer.alloc(0), []],
  ['the boot code that wipefs leaves', Buffer.alloc(440, 0x90), []],
  ['no zeros', Buffer.alloc(4096, 'ciphertext'), ['unknown data, which may be encrypted']],
])('a disk that begins with %s', async (name, start, contents) => {
  writeFileSync(join(directory, name), Buffer.concat([start], 2 ** 20));
  expect(await probeDisk(join(directory, name))).toEqual(contents);
});
