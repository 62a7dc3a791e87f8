import { afterEach, beforeEach, expect, test } from '@jest/globals';
import {
  closeSync,
  constants,
  existsSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execFileSync } from 'node:child_process';
import { invariant } from '@incus/base/invariant.js';
import { until } from '../../../../../test/fixtures/until.js';
import { StandIns } from '../fake/stand-ins.js';
import { processIn, textOf } from '../../../../../test/fixtures/fence.js';
import { startDetached } from '../../host/kernel/detached.js';
import { MemberLease, requireLease } from './member-lease.js';
import { type FenceAction, takeFenceActions } from './fence-journal.js';
import { GuestMarks } from './guest-marks.js';
import { memberContent, prepareLease, replaceContent, writeExtension } from './lease-file.js';
import { isLinkedToMemory } from './lease-memory.js';
import { Watchdog } from './watchdog.js';

/** Tests the fence program, with plain processes instead of containers. */

const SIDECAR = join(import.meta.dirname, '../../../../../.build/native/incus-sidecar');
const WAIT_MS = 20_000;
const FILE_NAMES = ['lease', 'fence', 'watchdog', 'watchdog-state'];

let runDir: string;
let lease: MemberLease;
let instances: StandIns;
let ended: string[];

const inMs = (ms: number): bigint => process.hrtime.bigint() + BigInt(ms) * 1_000_000n;

beforeEach(() => {
  runDir = mkdtempSync(join(tmpdir(), 'incus-ts-lease-'));
  lease = new MemberLease(runDir, SIDECAR);
  ended = [];
  instances = new StandIns(runDir, (key, target) => ended.push(`${key}: ${target}`));
});

afterEach(async () => {
  lease.end();
  for (const key of ['c1', 'c2', 'local', ...FILE_NAMES]) instances.end(key);
  instances.close();
  await until(() => !guardRuns(), WAIT_MS, 'the fence to go with the lease');
  rmSync(runDir, { recursive: true });
});

const guardRuns = (): boolean => {
  const pid = memberContent(runDir, 'fence')?.split(' ')[0];
  return pid !== undefined && existsSync(`/proc/${pid}/exe`);
};

test('leased instances are killed when the lease expires, and other instances keep running', async () => {
  lease.extend(inMs(60_000), 'e1');
  await lease.guard();
  for (const key of ['c1', 'c2', 'local']) await instances.start(key, 'e1');
  rmSync(join(runDir, 'local/leased'));
  expect(lease.current).toMatchObject({ state: 'held', epoch: 'e1' });

  lease.extend(inMs(0), 'e1');
  await until(() => ended.length === 2, WAIT_MS, 'both to end');
  expect(ended.toSorted()).toEqual(['c1: fenced', 'c2: fenced']);
  expect(await instances.find('local')).toBe(true);
});

const isFrozen = (key: string): boolean => /^State:\s+T/m.test(textOf(`/proc/${processIn(join(runDir, key, 'init'))?.pid}/status`));

async function startFrozen(...keys: string[]): Promise<void> {
  lease.extend(inMs(60_000), 'e1');
  await lease.guard();
  for (const key of keys) {
    await instances.start(key, 'e1');
    new GuestMarks(runDir, key).setFreezable(1);
  }
  lease.extend(inMs(0), 'e1');
  await until(() => keys.every(isFrozen), WAIT_MS, 'the freeze');
}

test('a frozen guest goes on with the lease unless it was taken, and the journal has both', async () => {
  await startFrozen('c1', 'c2');
  expect(takeFenceActions(runDir)).toEqual([]);
  await new GuestMarks(runDir, 'c2').condemn();
  lease.extend(inMs(60_000), 'e2');
  const actions: FenceAction[] = [];
  await until(() => actions.push(...takeFenceActions(runDir)) > 0 && ended.length > 0 && !isFrozen('c1'), WAIT_MS, 'the thaw');
  expect(actions.map(({ key, outcome }) => `${key} ${outcome}`).sort()).toEqual(['c1 resumed', 'c2 killed']);
  expect(ended).toEqual(['c2: fenced']);
});

test('a new fence thaws what a killed one has left frozen', async () => {
  await startFrozen('c1');
  process.kill(Number.parseInt(textOf(join(runDir, 'fence')), 10), 'SIGKILL');
  await until(() => !guardRuns(), WAIT_MS, 'the fence to end');
  lease.extend(inMs(60_000), 'e1');
  await lease.guard();
  await until(() => !isFrozen('c1'), WAIT_MS, 'the thaw');
  expect(await instances.find('c1')).toBe(true);
});

test("a deputy's extension counts only until the daemon writes the lease", async () => {
  await startFrozen('c1');
  const expired = lease.current;
  invariant(expired !== undefined, 'there is a lease');
  writeExtension(runDir, expired, inMs(600_000));
  await until(() => !isFrozen('c1'), WAIT_MS, 'the thaw');
  expect(lease.current?.state).toBe('held');
  lease.extend(inMs(0), 'e1');
  await until(() => isFrozen('c1'), WAIT_MS, 'the second freeze');
  expect(lease.current?.state).toBe('expired');
});

const memory = (): string => join(runDir, '.memory');

function extendAsDeputy(untilNs: bigint): void {
  const { current } = lease;
  invariant(current !== undefined, 'there is a lease');
  writeExtension(runDir, current, untilNs);
}

test('with a memory directory, only the extension of an expired lease writes to the run directory', () => {
  prepareLease(runDir, memory());
  lease.extend(inMs(60_000), 'e1');
  utimesSync(runDir, 0, 0);
  prepareLease(runDir, memory());
  const baseNs = inMs(70_000);
  const untilNs = inMs(80_000);
  lease.prolong(baseNs);
  extendAsDeputy(untilNs);
  expect(lease.current).toEqual({ state: 'held', epoch: 'e1', baseNs, untilNs });
  lease.extend(inMs(0), 'e1');
  expect(statSync(runDir).mtimeMs).toBe(0);
  extendAsDeputy(untilNs);
  expect([lease.current?.state, isLinkedToMemory(join(runDir, 'lease.extended'))]).toEqual(['held', false]);
});

test('a running fence follows the lease into memory, and back to the file of an older daemon', async () => {
  await startFrozen('c1');
  const expired = textOf(join(runDir, 'lease'));
  prepareLease(runDir, memory());
  lease.extend(inMs(60_000), 'e1');
  await until(() => !isFrozen('c1'), WAIT_MS, 'the thaw');
  replaceContent(join(runDir, 'lease'), expired);
  await until(() => isFrozen('c1'), WAIT_MS, 'the second freeze');
  expect(lease.current?.state).toBe('expired');
});

test.each(['c1', 'lease'])(
  'after a reboot with the instance %j, a lease in memory is expired, and an ended one stays ended',
  async (key) => {
    const reboot = (): void => {
      rmSync(memory(), { recursive: true });
      prepareLease(runDir, memory());
    };
    prepareLease(runDir, memory());
    lease.extend(inMs(60_000), 'e1');
    await instances.start(key, 'e1');
    expect(lease.current?.state).toBe('held');
    instances.end(key);
    reboot();
    expect(lease.current).toMatchObject({ state: 'expired', baseNs: 0n });
    lease.end();
    reboot();
    expect(lease.current).toBeUndefined();
  },
);

test.each(['c1', 'lease'])('a lease whose memory is emptied under the instance %j expires', async (key) => {
  prepareLease(runDir, memory());
  lease.extend(inMs(60_000), 'e1');
  await lease.guard();
  await instances.start(key, 'e1');
  rmSync(memory(), { recursive: true });
  expect(() => requireLease(runDir, 'e1')).toThrow('has not heard from its cluster');
  await until(() => ended.length > 0 || !guardRuns(), WAIT_MS, 'the fence to act');
  expect(ended).toEqual([`${key}: fenced`]);
  lease.extend(inMs(60_000), 'e2');
  expect(lease.current?.state).toBe('held');
});

test('a copy of the run directory does not share the lease in memory', () => {
  const original = mkdtempSync(join(runDir, '.original'));
  const copy = join(runDir, '.copy');
  prepareLease(original, memory());
  new MemberLease(original, SIDECAR).extend(inMs(60_000), 'e1');
  execFileSync('cp', ['-a', original, copy]);
  prepareLease(copy, undefined);
  expect([original, copy].map((dir) => new MemberLease(dir, SIDECAR).current?.state)).toEqual(['held', 'expired']);
});

test('the fence of an older release is replaced', async () => {
  lease.extend(inMs(60_000), 'e1');
  const { exited } = await startDetached([SIDECAR, 'fence', runDir], join(runDir, 'fence.log'));
  await until(guardRuns, WAIT_MS, 'the older fence');
  await lease.guard();
  expect(await exited).toBe('signal: SIGKILL');
  expect(guardRuns()).toBe(true);
});

test('an instance that appears after the lease has expired is killed, too', async () => {
  lease.extend(inMs(60_000), 'e1');
  await instances.start('c1', 'e1');
  lease.extend(inMs(0), 'e1');
  await lease.guard();
  await until(() => ended.includes('c1: fenced'), WAIT_MS, 'it to end');
});

test('a start is refused without a lease, or if the epoch has changed since it began', async () => {
  expect(() => requireLease(runDir, 'e1')).not.toThrow();
  lease.extend(inMs(0), 'e1');
  expect(() => requireLease(runDir, 'e1')).toThrow('has not heard from its cluster');
  lease.extend(inMs(60_000), 'e2');
  expect(() => requireLease(runDir, 'e1')).toThrow('has not heard from its cluster');
  expect(() => requireLease(runDir, 'e2')).not.toThrow();
});

test('a lease from before a reboot of the host is invalid', () => {
  writeFileSync(join(runDir, 'lease'), `${inMs(60_000)} 00000000-0000-0000-0000-000000000000 e1\n`);
  expect(lease.current).toMatchObject({ state: 'expired', epoch: 'e1' });
});

test('repeated calls start only one fence process', async () => {
  lease.extend(inMs(60_000), 'e1');
  await Promise.all([lease.guard(), lease.guard()]);
  const guard = readFileSync(join(runDir, 'fence'), 'utf8');
  await lease.guard();
  expect(readFileSync(join(runDir, 'fence'), 'utf8')).toBe(guard);
});

test('an instance is killed although the fence cannot write', async () => {
  // Its log is a full pipe, which holds a write as a stalled disk does.
  execFileSync('mkfifo', [join(runDir, 'fence.log')]);
  const log = openSync(join(runDir, 'fence.log'), constants.O_RDWR | constants.O_NONBLOCK);
  try {
    writeFileSync(join(runDir, 'watchdog-state'), 'armed\n');
    lease.extend(inMs(60_000), 'e1');
    await lease.guard();
    await until(() => !existsSync(join(runDir, 'watchdog-state')), WAIT_MS, 'the first round of the fence, which removes an old state');
    writeSync(log, Buffer.alloc(2 ** 21));
    await instances.start('c1', 'e1');
    lease.extend(inMs(0), 'e1');
    await until(() => ended.length === 1, WAIT_MS, 'the instance to end');
    expect(ended).toEqual(['c1: fenced']);
  } finally {
    closeSync(log);
  }
});

test.each(['before', 'after'])("instances with the names of the fence's files start %s the lease, and obey it", async (when) => {
  const watchdog = new Watchdog(runDir);
  if (when === 'before') for (const key of FILE_NAMES) await instances.start(key, 'e1');
  lease.extend(inMs(60_000), 'e1');
  watchdog.request(join(runDir, 'missing.device'));
  await lease.guard();
  await until(() => watchdog.state !== undefined, WAIT_MS, 'the answer of the fence');
  if (when === 'after') for (const key of FILE_NAMES) await instances.start(key, 'e1');
  expect([lease.current?.state, watchdog.isRequested, guardRuns(), ended]).toEqual(['held', true, true, []]);
  expect(watchdog.state).toContain('cannot open it');
  lease.extend(inMs(0), 'e1');
  await until(() => ended.length === FILE_NAMES.length, WAIT_MS, 'all to end');
  expect(ended.toSorted()).toEqual(FILE_NAMES.map((key) => `${key}: fenced`).sort());
});

test('a stopped instance named "lease" can be put under the lease and taken out', () => {
  lease.extend(inMs(60_000), 'e1');
  for (const epoch of ['e1', undefined]) lease.cover('lease', epoch);
  expect(lease.current?.state).toBe('held');
});
