import { expect, test } from '@jest/globals';
import { lockWait } from './lock-wait.js';
import { OrderedLocks } from './ordered-locks.js';

const [instances, volumes] = [new OrderedLocks<number>('instance'), new OrderedLocks('volume')];
const work = async (): Promise<string> => 'done';

test('locks are granted in their order, and a different order fails although the lock is free', async () => {
  await expect(instances.run(9, () => instances.run(10, () => volumes.runAll(['b', 'a'], work)))).resolves.toBe('done');
  await expect(volumes.run('a', () => instances.run(1, work))).rejects.toThrow('instance "1" is taken without a deadline after');
  await expect(volumes.run('b', () => volumes.run('a', work))).rejects.toThrow('volume "a" is taken without a deadline after');
});

test('a different order is allowed only if the wait has a timeout', async () => {
  const inverted = (timeoutMs?: number): Promise<string> =>
    volumes.run('a', () =>
      instances.run(
        1,
        work,
        lockWait({ timeoutMs }, () => undefined),
      ),
    );
  await expect(inverted(1000)).resolves.toBe('done');
  await expect(inverted()).rejects.toThrow('without a deadline');
});

test('background work that began under a lock may take any lock after its release', async () => {
  const { later } = await volumes.run('a', async () => ({ later: volumes.untilFree('a').then(() => instances.run(1, work)) }));
  await expect(later).resolves.toBe('done');
});
