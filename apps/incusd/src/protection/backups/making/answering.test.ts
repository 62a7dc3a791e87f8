import { expect, test } from '@jest/globals';
import type { Restic } from '@incus/drivers/restic/restic.js';
import { ResticFault } from '@incus/drivers/restic/restic-complaints.js';
import type { WorkOrder } from '../core/work-order.js';
import { whenUnlocked, whileAnswering } from './answering.js';

const { signal } = new AbortController();
const never = <T>(): Promise<T> => new Promise(() => undefined);
const orderWith = (run: () => Promise<void>) => ({ restic: { shown: 'It', run } as unknown as Restic, signal, progress: {} }) as WorkOrder;

test('a silent repository ends the hold, although restic does not end', async () => {
  const signals: AbortSignal[] = [];
  const silent = orderWith(() => Promise.reject(new ResticFault('unreachable', 'refused')));
  const held = whileAnswering(silent, { pauseMs: 1, patienceMs: 20 }, (own) => (signals.push(own), never()));
  await expect(held).rejects.toThrow('It did not answer');
  expect(signals[0]?.aborted).toBe(true);
});

test('work may take long while the repository answers', async () => {
  let answer = (_text: string): void => undefined;
  let asked = 0;
  const order = orderWith(async () => void (++asked === 5 && answer('stored')));
  expect(await whileAnswering(order, { pauseMs: 1, patienceMs: 10_000 }, () => new Promise((resolve) => (answer = resolve)))).toBe(
    'stored',
  );
});

test('the wait for a lock happens outside the work', async () => {
  const steps: string[] = [];
  await whenUnlocked(
    orderWith(async () => void steps.push('wait')),
    async () => {
      if (steps.push('hold') === 2) throw new ResticFault('locked', 'a prune runs');
    },
  );
  expect(steps).toEqual(['wait', 'hold', 'wait', 'hold']);
});
