import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { keepArrivedTpm } from './vm-tpm.js';

const volumePath = mkdtempSync(join(tmpdir(), 'incus-tpm-'));
afterAll(() => rmSync(volumePath, { recursive: true }));

function write(folder: string, keys: string): void {
  mkdirSync(join(volumePath, folder));
  writeFileSync(join(volumePath, folder, 'keys'), keys);
}

async function keysAfterMove(): Promise<string> {
  await keepArrivedTpm({ tpms: ['tpm'], volumePath });
  return readFileSync(join(volumePath, 'tpm.tpm/keys'), 'utf8');
}

test('the keys of a TPM survive a move that fails, and one that is recovered twice', async () => {
  write('tpm.tpm', 'own');
  expect(await keysAfterMove()).toBe('own');
  write('tpm.tpm.arriving', 'arrived');
  expect([await keysAfterMove(), await keysAfterMove()]).toEqual(['arrived', 'arrived']);
});
