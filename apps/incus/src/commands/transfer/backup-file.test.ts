import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import type { IncusClient } from '@incus/client/incus-client.js';
import { exportBackup } from './backup-file.js';
import { requireFreeTarget } from './save-reply.js';

let directory = '';
let file = '';
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'incus-ts-export-'));
  file = join(directory, 'backup.tar');
});
afterEach(() => rmSync(directory, { recursive: true }));

const files = (): Record<string, string> =>
  Object.fromEntries(readdirSync(directory).map((name) => [name, readFileSync(join(directory, name), 'utf8')]));

describe.each([
  ['sends the export directly', true],
  ['stores the export first', false],
])('with a server that %s', (_kind, isDirect) => {
  /** @param midway Runs when half of the export is sent. */
  function exportTo(mayOverwrite: boolean, midway = (): void => undefined): Promise<void> {
    async function* body(): AsyncGenerator<Buffer> {
      yield Buffer.from('ne');
      midway();
      yield Buffer.from('w');
    }
    const operation = { id: 'one', status_code: 200, resources: { backups: ['/backups/backup0'] } };
    const client = {
      hasExtension: async () => isDirect,
      stream: async () => Object.assign(Readable.from(body()), { headers: {} }),
      operation: async () => ({ onUpdate: () => () => undefined, wait: async () => operation }),
    } as unknown as IncusClient;
    const texts = { preparing: '', exporting: '', createFailed: 'Create', fetchFailed: 'Fetch' };
    return exportBackup({ client, url: '/backups', options: {}, file, mayOverwrite, quiet: true, ...texts });
  }

  function breakOff(): void {
    throw new Error('aborted');
  }

  test('an existing file is replaced only with --force', async () => {
    writeFileSync(file, 'old');
    await expect(exportTo(false)).rejects.toThrow(/^Target path .* already exists$/);
    expect(files()).toEqual({ 'backup.tar': 'old' });
    await exportTo(true);
    expect(files()).toEqual({ 'backup.tar': 'new' });
  });

  test('a file that appears during the download stays', async () => {
    await expect(exportTo(false, () => writeFileSync(file, 'other'))).rejects.toThrow(/^Target path .* already exists$/);
    expect(files()).toEqual({ 'backup.tar': 'other' });
  });

  test('a broken download leaves no file', async () => {
    await expect(exportTo(false, breakOff)).rejects.toThrow('broke off');
    expect(files()).toEqual({});
  });

  test('a broken download with --force leaves the existing file', async () => {
    writeFileSync(file, 'old');
    await expect(exportTo(true, breakOff)).rejects.toThrow('broke off');
    expect(files()).toEqual({ 'backup.tar': 'old' });
  });
});

test('a named pipe needs no --force', () => {
  execFileSync('mkfifo', [file]);
  expect(() => requireFreeTarget(file, false)).not.toThrow();
});

test('a link to a missing file needs --force', () => {
  symlinkSync(join(directory, 'missing'), file);
  expect(() => requireFreeTarget(file, false)).toThrow('already exists');
});
