import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';

const PRERM = readFileSync(join(import.meta.dirname, '../../deploy/debian/prerm'), 'utf8');
const dir = mkdtempSync(join(tmpdir(), 'incus-ts-prerm-'));

afterAll(() => rmSync(dir, { recursive: true }));

/** Runs only `logging_to`, on a shell whose output goes to a file in `dir`. */
function isSelected(directory: string): boolean {
  const script = `${/^logging_to\(\) \{.*?^\}/ms.exec(PRERM)?.[0]}\nexec 3>&1 >log\necho $$ | logging_to "$1" >&3`;
  return execFileSync('sh', ['-c', script, 'sh', directory], { cwd: dir, encoding: 'utf8' }) !== '';
}

test('without a state directory, prerm takes no process for a helper', () => {
  expect([dir, join(dir, 'missing/wireguard')].map(isSelected)).toEqual([true, false]);
});
