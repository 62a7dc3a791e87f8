import { expect, test } from '@jest/globals';
import type { Operation } from '@incus/api/server/operation.js';
import type { RunningOperation } from '@incus/client/running-operation.js';
import { Progress } from '../output/progress.js';
import { waitFor } from './wait.js';

/** Work that goes on until it is told to end; `cancelable` says whether the server lets go of it. */
function fakeOperation(cancelable: boolean): { operation: RunningOperation; finish: () => void; cancels: () => number } {
  let finish: () => void = () => undefined;
  let cancels = 0;
  const ended = new Promise<Operation>((resolve) => {
    finish = () => resolve({ status_code: 200 } as Operation);
  });
  const operation = {
    onUpdate: () => () => undefined,
    wait: () => ended,
    cancel: () => {
      cancels++;
      return cancelable ? Promise.resolve() : Promise.reject(new Error("This operation can't be cancelled"));
    },
  } as unknown as RunningOperation;
  return { operation, finish, cancels: () => cancels };
}

const quiet = (): Progress => new Progress(true);
const interrupt = (): boolean => process.emit('SIGINT', 'SIGINT');

test('work that ends is waited for, and the interrupt key works as before', async () => {
  const { operation, finish } = fakeOperation(true);
  const before = process.listenerCount('SIGINT');
  const waiting = waitFor(operation, quiet());
  finish();
  expect((await waiting).status_code).toBe(200);
  expect(process.listenerCount('SIGINT')).toBe(before);
});

test('the interrupt key cancels the work', async () => {
  const { operation, cancels, finish } = fakeOperation(true);
  const waiting = waitFor(operation, quiet());
  interrupt();
  await expect(waiting).rejects.toThrow('Remote operation canceled by user');
  expect(cancels()).toBe(1);
  finish();
});

test('what cannot be cancelled is left alone after the third time', async () => {
  const { operation, cancels, finish } = fakeOperation(false);
  const waiting = waitFor(operation, quiet());
  for (let times = 0; times < 3; times++) interrupt();
  await expect(waiting).rejects.toThrow('User signaled us three times, exiting. The remote operation will keep running');
  expect(cancels()).toBe(3);
  finish();
});
