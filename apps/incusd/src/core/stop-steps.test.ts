import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { type Features, type Step, stopFeatures } from './stop-steps.js';

beforeEach(() => void jest.useFakeTimers());
afterEach(() => void jest.useRealTimers());

const hanging: Step = { title: 'hanging', stop: () => new Promise(() => undefined) };

/** @returns The steps that were left behind or have failed, and `ended` if the shutdown has, after so much simulated time. */
async function shutDown(steps: readonly Step[], hasQuorum: boolean, ms: number): Promise<string[]> {
  const seen: string[] = [];
  const note = ({ step }: { readonly step: string }): void => void seen.push(step);
  const members = ['a', 'b', 'c'].map((id) => ({ id, kind: 'voter', reachable: hasQuorum }));
  const store = { log: { status: () => ({ self: 'a', role: 'follower', members }) } };
  const features = { steps, store, log: { warn: note, error: note } } as unknown as Features;
  void stopFeatures(features, { force: false, host: true }, 0).then(() => seen.push('ended'));
  await jest.advanceTimersByTimeAsync(ms);
  return seen;
}

test('without a quorum, twenty hanging steps leave a slow guest half a minute', async () => {
  expect(await shutDown(Array<Step>(20).fill(hanging), false, 20_000)).toContain('ended');
});

test('with a quorum, a hanging step is left behind after five minutes', async () => {
  expect(await shutDown([hanging], true, 299_000)).toEqual([]);
  expect(await shutDown([hanging], true, 301_000)).toEqual(['hanging', 'ended']);
});

test('a lost quorum hurries neither guests nor pools', async () => {
  expect(await shutDown([{ ...hanging, hasOwnDeadline: true }], false, 600_000)).toEqual([]);
  expect(await shutDown([{ ...hanging, needsNoQuorum: true }], false, 60_000)).toEqual([]);
});

test('the steps after a failed one still run', async () => {
  const failing: Step = { title: 'failing', stop: () => Promise.reject(new Error('broken')) };
  expect(await shutDown([hanging, failing], false, 5_000)).toEqual(['failing', 'hanging', 'ended']);
});
