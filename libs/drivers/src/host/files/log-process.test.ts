import { execFileSync } from 'node:child_process';
import { createReadStream, existsSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, expect } from '@jest/globals';
import { testIf } from '../../../../../test/fixtures/skip.js';
import { findSidecar } from '../programs/sidecar-path.js';
import { LogProcess, WAITING_BYTES_MAX } from './log-process.js';
import { until } from '../../../../../test/fixtures/until.js';

const SIDECAR = findSidecar(process.env);
const test = testIf(existsSync(SIDECAR), 'needs the native helper');
const dir = mkdtempSync(join(tmpdir(), 'log-process-'));
afterAll(() => rmSync(dir, { recursive: true }));

test('writes and replacements reach a private file in their order', async () => {
  const path = join(dir, 'new/log');
  const file = new LogProcess(SIDECAR, path);
  await file.open();
  file.write('old\n');
  await until(() => readFileSync(path, 'utf8') === 'old\n', 20_000, 'the first line');
  file.replace('one\n');
  file.write('t\u0000w\u0004o\n');
  file.close();
  expect(readFileSync(path, 'utf8')).toBe('one\ntwo\n');
  expect(statSync(path).mode & 0o777).toBe(0o600);
});

test('a stalled file loses only whole lines, and each one is counted', async () => {
  const path = join(dir, 'stalled');
  execFileSync('mkfifo', [path]);
  const file = new LogProcess(SIDECAR, path);
  const loss = new Promise<number>((resolve) => (file.onLoss = resolve));
  const lines = Array.from({ length: (4 * WAITING_BYTES_MAX) / 4096 }, (_, index) => `${index}\n`.padStart(4096));
  for (const line of lines) file.write(line);
  let received = '';
  createReadStream(path, 'utf8').on('data', (chunk) => (received += String(chunk)));
  const kept = lines.slice(0, -(await loss)).join('');
  await until(() => received === kept, 20_000, 'the lines that were kept');
  file.close();
  expect(kept.length).toBeGreaterThanOrEqual(WAITING_BYTES_MAX);
});

test('a stalled file does not hold its close, and gets the last line later', async () => {
  const path = join(dir, 'late');
  execFileSync('mkfifo', [path]);
  const file = new LogProcess(SIDECAR, path);
  file.write('last\n');
  file.close();
  expect(await text(createReadStream(path))).toBe('last\n');
});
