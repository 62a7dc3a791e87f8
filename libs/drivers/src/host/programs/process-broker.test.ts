import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readlinkSync, rmSync, writeFileSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from '@jest/globals';
import { testIf } from '../../../../../test/fixtures/skip.js';
import { ProcessBroker } from './process-broker.js';
import { findSidecar } from './sidecar-path.js';

const SIDECAR = findSidecar(process.env);

testIf(existsSync(SIDECAR), 'needs the native helper')('a program that waits for its input file holds no other', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'broker-test-'));
  const broker = await ProcessBroker.open(SIDECAR, join(dir, 'socket'), () => undefined);
  const start = (program: string, inputPath?: string) =>
    broker.start({ argv: [program], env: process.env, cwd: undefined, streams: [], inputPath });
  try {
    // The open of a pipe waits for a writer, as that of a file waits for a silent share.
    const silent = join(dir, 'silent');
    execFileSync('mkfifo', [silent]);
    const waiting = Promise.all([start('cat', silent), start('cat', silent), start('no-such-program', silent)]);
    expect(await (await start('true')).exited).toBe(0);

    const [killed, late, missing] = await waiting;
    const held = readdirSync(`/proc/${late.pid}/fd`).map((fd) => readlinkSync(`/proc/${late.pid}/fd/${fd}`));
    expect(held.filter((file) => file !== '/dev/null')).toEqual([expect.stringMatching(/^pipe:/)]);
    killed.kill(constants.signals.SIGKILL);
    expect(await killed.exited).toBe(137);

    writeFileSync(silent, '');
    expect(await late.exited).toBe(0);
    await expect(missing.exited).rejects.toThrow('the program is not installed');
  } finally {
    broker.close();
    rmSync(dir, { recursive: true });
  }
});

testIf(existsSync(SIDECAR), 'needs the native helper')('a program whose stream cannot connect fails instead of waiting', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'broker-test-'));
  const broker = await ProcessBroker.open(SIDECAR, join(dir, 'socket'), () => undefined);
  rmSync(dir, { recursive: true });
  const started = broker.start({ argv: ['true'], env: process.env, cwd: undefined, streams: [1] });
  await expect(started.finally(() => broker.close())).rejects.toThrow('cannot reach the process broker');
});
