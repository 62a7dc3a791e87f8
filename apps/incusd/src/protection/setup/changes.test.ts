import { expect, test } from '@jest/globals';
import { type Change, makeAll, type Requests } from './changes.js';

/** Makes the changes a, b and c. @param failing Such as `make c` and `undo a`. */
async function run(failing: readonly string[], cancelledIn = ''): Promise<{ calls: string[]; error: string }> {
  const calls: string[] = [];
  const cancel = new AbortController();
  const step = (call: string) => async (): Promise<void> => {
    calls.push(call);
    if (call === cancelledIn) cancel.abort();
    if (failing.includes(call)) throw new Error(`No ${call}`);
  };
  const changes = ['a', 'b', 'c'].map((text): Change => ({ text, make: step(`make ${text}`), undo: step(`undo ${text}`) }));
  const error = await makeAll(changes, {} as Requests, cancel.signal, () => undefined).catch((thrown: Error) => thrown.message);
  return { calls, error: error ?? '' };
}

test('a failure undoes the changes before it, the last one first', async () => {
  expect(await run(['make c'])).toEqual({
    calls: ['make a', 'make b', 'make c', 'undo b', 'undo a'],
    error: 'No make c\nThe configuration is as it was before',
  });
});

test('a change that cannot be undone is named, and the others are still undone', async () => {
  const { calls, error } = await run(['make c', 'undo b']);
  expect(calls.at(-1)).toBe('undo a');
  expect(error).toBe('No make c\nThese changes could not be undone:\n  b: No undo b');
});

test('a cancel undoes the changes too', async () => {
  const { calls, error } = await run([], 'make a');
  expect(calls).toEqual(['make a', 'undo a']);
  expect(error).toMatch(/^The command was cancelled/);
});
