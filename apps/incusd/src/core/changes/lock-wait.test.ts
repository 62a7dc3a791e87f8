import { expect, jest, test } from '@jest/globals';
import { conflict } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { lockWait } from './lock-wait.js';

test('the wait for a lock ends at its deadline or with its signal, and leaves no work behind', async () => {
  const locks = new Locks();
  const work = jest.fn(async () => undefined);
  const busy = () => conflict('Busy');
  const release = await locks.acquire('key');
  await expect(locks.run('key', work, lockWait({ timeoutMs: 1 }, busy))).rejects.toThrow('Busy');
  const stop = new AbortController();
  const waiting = locks.run('key', work, lockWait({ signal: stop.signal }, busy));
  stop.abort(new Error('Stopped'));
  await expect(waiting).rejects.toThrow('Stopped');
  await expect(locks.run('key', work, lockWait({ signal: stop.signal }, busy))).rejects.toThrow('Stopped');
  const last = locks.run('key', work, lockWait({}, busy));
  release();
  await last;
  expect(work).toHaveBeenCalledTimes(1);
});
