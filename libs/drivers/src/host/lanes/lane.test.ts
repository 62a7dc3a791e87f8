import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { type CallKind, NO_OUTPUT } from './calls.js';
import { DEADLINE_MS, Lane, LATE_MS, RUNNING_MAX, STALLED_MS, type StepOptions, WAITING_MAX } from './lane.js';
import type { Step } from './lane-process.js';

const REFUSAL = 'Storage pool "hdd" has not answered for 30 s. Check its disk or server, then try again';

let lane: Lane;
let sent: CallKind[];
let held: Step[];
let isStuck: (kind: CallKind) => boolean;

const answer = (step: Step): void => step.resolve({ value: 7, output: NO_OUTPUT });
const helper = {
  pid: 1,
  hasEnded: false,
  end: () => undefined,
  send(step: Step): void {
    const kind = step.calls[0]?.kind ?? 'probe';
    sent.push(kind);
    if (isStuck(kind)) held.push(step);
    else void Promise.resolve(step).then(answer);
  },
};

beforeEach(() => {
  jest.useFakeTimers();
  [sent, held, isStuck] = [[], [], () => false];
  lane = new Lane({ kind: 'pool', name: 'hdd', probed: '/hdd', helper: () => helper, onChange: () => undefined });
});
afterEach(() => void jest.useRealTimers());

const pass = (ms: number): Promise<void> => jest.advanceTimersByTimeAsync(ms);
const stall = (): void => void (isStuck = () => true);

async function resume(): Promise<void> {
  isStuck = () => false;
  held.splice(0).forEach(answer);
  await pass(0);
}

function call(kind: CallKind, options?: StepOptions): { outcome: string } {
  const state = { outcome: 'waits' };
  lane.run([{ kind }], options).then(
    () => (state.outcome = 'done'),
    (error: Error) => (state.outcome = error.message),
  );
  return state;
}

test('a stall that ends before the deadline is reported, and fails nothing', async () => {
  stall();
  const calls = [call('stat'), call('mkdir')];
  await pass(LATE_MS);
  expect(lane.state).toBe('late');
  await pass(STALLED_MS);
  expect(lane.state).toBe('stalled');
  await resume();
  expect([lane.state, ...calls.map(({ outcome }) => outcome)]).toEqual(['answering', 'done', 'done']);
});

test('at the deadline reads fail, and so do changes, which then never happen', async () => {
  stall();
  const calls = [call('stat'), call('mkdir')];
  await pass(DEADLINE_MS);
  calls.push(call('unlink'));
  await resume();
  expect(calls.map(({ outcome }) => outcome)).toEqual([REFUSAL, REFUSAL, REFUSAL]);
  expect(sent).toEqual(['stat', 'probe']);
});

test('a change that has begun and a call on an open file are awaited', async () => {
  await lane.ready();
  stall();
  const calls = [call('rename')];
  await pass(10 * DEADLINE_MS);
  calls.push(call('read', { helper }));
  await pass(DEADLINE_MS);
  expect([lane.isClosed, ...calls.map(({ outcome }) => outcome)]).toEqual([true, 'waits', 'waits']);
  await resume();
  expect([lane.isClosed, ...calls.map(({ outcome }) => outcome)]).toEqual([false, 'done', 'done']);
});

test('a file that opens after its caller has given up is handed over to be closed', async () => {
  stall();
  const onLateAnswer = jest.fn();
  call('open', { onLateAnswer });
  await pass(2 * DEADLINE_MS);
  await resume();
  expect(onLateAnswer).toHaveBeenCalledWith(expect.objectContaining({ value: 7 }), helper);
});

test('a full lane refuses at once, by name', async () => {
  stall();
  for (let count = 0; count < RUNNING_MAX + WAITING_MAX; count++) call('stat');
  await pass(LATE_MS);
  await expect(lane.ready()).rejects.toThrow(`Storage pool "hdd" is too slow: ${WAITING_MAX} calls are waiting`);
  expect(sent.filter((kind) => kind === 'stat')).toHaveLength(RUNNING_MAX);
});

test('a long sync is no stall', async () => {
  isStuck = (kind) => kind === 'syncPath';
  call('syncPath');
  await pass(10 * DEADLINE_MS);
  expect(lane.state).toBe('answering');
});

test('one stuck file does not close the lane', async () => {
  isStuck = (kind) => kind === 'stat';
  const stuck = call('stat');
  await pass(2 * DEADLINE_MS);
  const other = call('mkdir');
  await pass(0);
  expect([stuck.outcome, other.outcome]).toEqual([REFUSAL, 'done']);
});
