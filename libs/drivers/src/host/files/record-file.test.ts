import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { readRecord, writeRecord } from './record-file.js';

const folder = mkdtempSync(join(tmpdir(), 'incus-note-'));
const path = join(folder, 'note.json');
afterAll(() => rmSync(folder, { recursive: true }));

test('a record that is missing, or lost its content in a power cut, counts as none', async () => {
  expect(await readRecord(path)).toBeUndefined();
  for (const left of ['', '\0\0\0']) {
    writeFileSync(path, left);
    expect(await readRecord(path)).toBeUndefined();
  }
  await writeRecord(path, ['tap0']);
  expect(await readRecord(path)).toEqual(['tap0']);
});
