import { mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { createLog, listenToLog } from './log.js';

let folder: string;
beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'incus-ts-log-'))));
afterEach(() => rmSync(folder, { recursive: true, force: true }));

describe('the log', () => {
  test('is written to its file at once', () => {
    const logFile = join(folder, 'log');
    createLog({ logFile, verbose: false, debug: false }).warn('a warning');
    expect(readFileSync(logFile, 'utf8')).toContain('a warning');
  });

  test('tells listeners more than it writes', () => {
    const logFile = join(folder, 'log');
    const log = createLog({ logFile, verbose: false, debug: false });
    const heard: unknown[] = [];
    listenToLog(
      log,
      () => true,
      (message) => heard.push(message),
    );
    log.info({ name: 'c1', err: new Error('gone') }, 'not in the file');
    log.debug('not even told');
    expect(heard).toEqual([{ level: 'info', message: 'not in the file', context: { name: 'c1', err: 'gone' } }]);
    expect(readFileSync(logFile, 'utf8')).toBe('');
  });

  test('ends nobody when its disk is full, however often', () => {
    const logFile = join(folder, 'full');
    symlinkSync('/dev/full', logFile);
    const log = createLog({ logFile, verbose: false, debug: false });
    const say = (): void => {
      for (let line = 0; line < 5000; line++) log.error({ text: 'x'.repeat(1000) }, 'lost');
    };
    expect(say).not.toThrow();
  });
});
