import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { readNote, writeNote } from './note-file.js';

const folder = mkdtempSync(join(tmpdir(), 'incus-note-'));
const path = join(folder, 'note.json');
afterAll(() => rmSync(folder, { recursive: true }));

test('a note that is missing, or lost its content in a power cut, counts as none', async () => {
  expect(await readNote(path)).toBeUndefined();
  for (const left of ['', '\0\0\0']) {
    writeFileSync(path, left);
    expect(await readNote(path)).toBeUndefined();
  }
  await writeNote(path, ['tap0']);
  expect(await readNote(path)).toEqual(['tap0']);
});
