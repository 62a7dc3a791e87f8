import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from '@jest/globals';
import { testIf } from '../../../../../test/fixtures/skip.js';
import { until } from '../../../../../test/fixtures/until.js';
import { ProcessBroker } from './process-broker.js';
import { findSidecar } from './sidecar-path.js';

const SIDECAR = findSidecar(process.env);

const stateOf = (pid: number): string | undefined => /^State:\s+(\w)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];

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

testIf(existsSync(SIDECAR), 'needs the native helper')('the caller hears the end of a very short program', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'broker-test-'));
  const broker = await ProcessBroker.open(SIDECAR, join(dir, 'socket'), () => undefined);
  const child = (): number => Number(readFileSync(`/proc/${broker.pid}/task/${broker.pid}/children`, 'utf8'));
  try {
    const gate = join(dir, 'gate');
    execFileSync('mkfifo', [gate]);
    let hasEnded = false;
    const started = broker.start({ argv: ['cat'], env: process.env, cwd: undefined, streams: [1], inputPath: gate }).then((program) => {
      program.streams.get(1)?.once('end', () => (hasEnded = true));
      return program;
    });
    await until(() => child() !== 0 && stateOf(broker.pid) === 'S', 10_000, 'the program to wait for its input');
    process.kill(broker.pid, 'SIGSTOP');
    writeFileSync(gate, '');
    await until(() => stateOf(child()) === 'Z', 10_000, 'the program to end');
    process.kill(broker.pid, 'SIGCONT');

    expect(await (await started).exited).toBe(0);
    await until(() => hasEnded, 10_000, 'the end of its output');
  } finally {
    process.kill(broker.pid, 'SIGCONT');
    broker.close();
    rmSync(dir, { recursive: true });
  }
});
