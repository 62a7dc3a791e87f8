import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { ApiError } from '@incus/client/api-error.js';
import type { CallOptions, IncusClient } from '@incus/client/incus-client.js';
import { waitUntilReady } from './waitready.js';

/** A daemon that gives these answers in turn, and none after them. */
const daemonWith = (...answers: ((signal: AbortSignal) => Promise<unknown>)[]): IncusClient =>
  ({
    transport: { socketPath: '/run/test.socket' },
    raw: (_method: string, _url: string, { signal }: CallOptions) =>
      answers.shift()?.(signal!) ?? once(signal!, 'abort').then(() => signal!.throwIfAborted()),
  }) as unknown as IncusClient;

test('a first answer that comes after the timeout counts', async () => {
  const slow = (signal: AbortSignal): Promise<void> => sleep(50, undefined, { signal });
  await expect(waitUntilReady(daemonWith(slow), 0.01)).resolves.toBeUndefined();
});

test('the last answer is reported when the timeout interrupts the next request', async () => {
  const starting = (): Promise<never> => Promise.reject(new ApiError(503, 'missing: m2'));
  await expect(waitUntilReady(daemonWith(starting), 0.3)).rejects.toThrow('timeout (missing: m2)');
});
