import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { createServer, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { until } from '../../../../../../test/fixtures/until.js';
import { inspectProcess } from '../../../host/kernel/detached.js';
import { writeRunRecord } from '../../run-record.js';
import { KnownVms } from './known-vms.js';
import { SOCKETS } from '../command-line/qemu-config.js';
import { RunningVm } from './running-vm.js';
import { AGENT_PORT } from '../agent/agent-ports.js';

/** A process that stands for QEMU, and its monitor, which may hang. */
class StandingQemu {
  isStill = false;
  private status = 'running';
  private readonly process: ChildProcess = spawn('sleep', ['600'], { stdio: 'ignore' });
  private readonly servers: Server[] = [];
  private readonly sockets: Socket[] = [];
  readonly unanswered: (() => void)[] = [];

  constructor(private readonly folder: string) {}

  async start(runDir: string, key: string): Promise<void> {
    await once(this.process, 'spawn');
    const identity = inspectProcess(this.process.pid ?? 0);
    if (identity === undefined) throw new Error('the process is gone');
    writeRunRecord(runDir, key, identity);
    for (const name of [SOCKETS.monitor, SOCKETS.console]) {
      const server = createServer((socket) => this.serve(socket, name === SOCKETS.monitor)).listen(join(this.folder, name));
      await once(server, 'listening');
      this.servers.push(server);
    }
    this.process.once('exit', () => this.end());
  }

  /** It answers everything that it was asked. */
  goOn(): void {
    this.isStill = false;
    for (const answer of this.unanswered.splice(0)) answer();
  }

  end(): void {
    this.process.kill('SIGKILL');
    for (const socket of this.sockets) socket.destroy();
    for (const server of this.servers) server.close();
  }

  private serve(socket: Socket, isMonitor: boolean): void {
    this.sockets.push(socket);
    socket.on('error', () => undefined);
    if (!isMonitor) return;
    this.say(socket, { QMP: {} });
    socket.setEncoding('utf8').on('data', (text: string) => {
      for (const line of text.trim().split('\n')) this.answer(socket, JSON.parse(line) as { execute: string; id: number });
    });
  }

  private answer(socket: Socket, { execute, id }: { readonly execute: string; readonly id: number }): void {
    const answers: Record<string, unknown> = { 'query-status': { status: this.status }, 'query-chardev': [{ label: AGENT_PORT.id }] };
    this.say(socket, { return: answers[execute] ?? 'STARTED\n', id });
  }

  /** The guest is paused, or runs again. */
  become(status: string): void {
    this.status = status;
    for (const socket of this.sockets) if (!socket.destroyed) this.say(socket, { event: status === 'running' ? 'RESUME' : 'STOP' });
  }

  /** Reports the end of the guest, and exits once that is sent. */
  shutDown(reason: string): void {
    const [monitor] = this.sockets;
    monitor?.write(`${JSON.stringify({ event: 'SHUTDOWN', data: { reason } })}\n`, () => this.process.kill('SIGKILL'));
  }

  private say(socket: Socket, message: object): void {
    const write = (): void => void socket.write(`${JSON.stringify(message)}\n`);
    if (this.isStill) this.unanswered.push(write);
    else write();
  }
}

/** Time for it to answer an earlier daemon's successor. */
const WAIT_MS = 500;
const REF = { id: 1, key: 'v1' };
const stopped = jest.fn();
const failing = jest.fn();
let dir: string;
let qemu: StandingQemu;
let machines: KnownVms;
beforeEach(async () => {
  dir = mkdtempSync(join(tmpdir(), 'incus-ts-qemu-'));
  mkdirSync(join(dir, REF.key));
  qemu = new StandingQemu(join(dir, REF.key));
  await qemu.start(dir, REF.key);
  for (const told of [stopped, failing]) told.mockClear();
  machines = new KnownVms({ runDir: dir, logDir: dir, sidecarPath: '' }, { reset: () => undefined, failing, stopped }, WAIT_MS);
});
afterEach(() => {
  machines.close();
  qemu.end();
  rmSync(dir, { recursive: true });
});

test('requests do not wait for the retry of an unresponsive VM, and it can be killed', async () => {
  qemu.isStill = true;
  expect(await machines.findAgain(REF)).toMatchObject({ pid: expect.any(Number) });
  const asked = machines.findAgain(REF);
  const beganMs = performance.now();
  await expect(machines.require(REF)).rejects.toThrow('does not respond');
  expect(performance.now() - beganMs).toBeLessThan(WAIT_MS / 2);
  await machines.kill(REF);
  expect(await asked).toBeUndefined();
  expect(stopped).toHaveBeenCalledWith(REF, 'stop');
});

test.each([
  ['guest-shutdown', 'poweroff'],
  ['guest-panic', 'stop'],
  ['host-signal', 'stop'],
])('the end of a VM by %s is reported as %s', async (reason, target) => {
  await machines.require(REF);
  qemu.shutDown(reason);
  await until(() => stopped.mock.calls.length > 0, 5_000, 'the report');
  expect(stopped).toHaveBeenCalledWith(REF, target);
});

test('a VM that answers again is recovered', async () => {
  qemu.isStill = true;
  await machines.findAgain(REF);
  const asked = machines.findAgain(REF);
  qemu.goOn();
  expect(await asked).toBeInstanceOf(RunningVm);
  expect(await machines.require(REF)).toBe(await asked);
});

test('a VM that stops answering delays only one request, by seconds', async () => {
  const machine = await machines.require(REF);
  const ask = (): Promise<boolean> => machine.hasAgent(() => Promise.resolve(true));
  expect(await ask()).toBe(true);
  qemu.isStill = true;
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate', 'queueMicrotask', 'performance', 'Date'] });
  try {
    const asked = ask();
    jest.advanceTimersByTime(3_000);
    await expect(asked).rejects.toThrow('does not respond');
    await expect(ask()).rejects.toThrow('does not respond');
  } finally {
    jest.useRealTimers();
  }
  await until(() => qemu.unanswered.length === 1, 5_000, 'the question to arrive');
  qemu.goOn();
  await machine.monitor.run('query-status');
  expect(await ask()).toBe(true);
});

test('a hang and its end are reported without a request', async () => {
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate', 'queueMicrotask', 'performance', 'Date'] });
  try {
    const required = machines.require(REF);
    await required;
    qemu.isStill = true;
    const advanced = async (ms: number, count: number): Promise<void> => {
      jest.advanceTimersByTime(ms);
      for (let turn = 0; turn < 1_000 && failing.mock.calls.length < count; turn++) await new Promise((resolve) => setImmediate(resolve));
    };
    await advanced(10_000, 0);
    await advanced(3_000, 1);
    expect(failing.mock.calls).toEqual([[REF, true]]);
    qemu.goOn();
    for (let looks = 0; looks < 5 && failing.mock.calls.length < 2; looks++) await advanced(1_000, 2);
    expect(failing.mock.calls.slice(1)).toEqual([[REF, false]]);
  } finally {
    jest.useRealTimers();
  }
});

test.each(['io-error', 'internal-error'])('a guest that QEMU has stopped with status %s is told of at once', async (status) => {
  await machines.require(REF);
  qemu.become('paused');
  qemu.become(status);
  await until(() => failing.mock.calls.length === 1, 5_000, 'the news');
  qemu.become('running');
  await until(() => failing.mock.calls.length === 2, 5_000, 'the news that it runs');
  expect(failing.mock.calls).toEqual([
    [REF, true],
    [REF, false],
  ]);
});
