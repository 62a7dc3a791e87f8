import { expect, jest, test } from '@jest/globals';
import { Probes } from './probes.js';

test('a measurement that hangs is started once, blocks only its lane, and is repeated after it has ended', async () => {
  const probes = new Probes<number>(2, 20);
  const releases: ((value: number) => void)[] = [];
  const hanging = jest.fn(() => new Promise<number>((resolve) => releases.push(resolve)));
  expect(await probes.run('a', hanging)).toMatchObject({ state: 'pending' });
  expect(await probes.run('a', hanging)).toMatchObject({ state: 'pending' });
  expect(await probes.run('b', async () => 1)).toEqual({ state: 'done', value: 1 });
  expect(await probes.run('b', hanging)).toMatchObject({ state: 'pending' });
  expect(await probes.run('c', hanging)).toEqual({ state: 'queued' });
  expect(hanging).toHaveBeenCalledTimes(2);

  for (const release of releases) release(0);
  await new Promise(setImmediate);
  expect(hanging).toHaveBeenCalledTimes(3);
  expect(await probes.run('a', () => Promise.reject(new Error('EIO')))).toEqual({ state: 'failed', reason: 'EIO' });
});
