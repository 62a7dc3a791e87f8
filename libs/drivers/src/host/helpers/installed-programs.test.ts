import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, copyFileSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { haveProgramsChanged, runsOutdatedProgram } from './installed-programs.js';

const PADDING_BYTES = 8 * 1024 ** 2;
const HELPERS = 20;

const bytesRead = (): number => Number(/^rchar: (\d+)/m.exec(readFileSync('/proc/self/io', 'utf8'))?.[1]);

test('only different bytes outdate a program, and many helpers that ask at once read it once', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'programs-'));
  const program = join(directory, 'cat');
  const install = (version: string): void => {
    copyFileSync('/bin/cat', `${program}.new`);
    appendFileSync(`${program}.new`, Buffer.alloc(PADDING_BYTES, version));
    renameSync(`${program}.new`, program);
  };
  install('1');
  const child = spawn(program);
  try {
    await once(child, 'spawn');
    const pid = child.pid ?? 0;
    expect([await runsOutdatedProgram(pid), await haveProgramsChanged()]).toEqual([false, false]);
    install('1');
    expect([await haveProgramsChanged(), await runsOutdatedProgram(pid)]).toEqual([true, false]);
    install('2');
    const before = bytesRead();
    const answers = await Promise.all(Array.from({ length: HELPERS }, () => runsOutdatedProgram(pid)));
    expect(new Set(answers)).toEqual(new Set([true]));
    expect(Math.round((bytesRead() - before) / PADDING_BYTES)).toBe(1);
  } finally {
    child.kill();
    rmSync(directory, { recursive: true });
  }
});
