import { expect, jest, test } from '@jest/globals';
import { KeyedTurns } from '@incus/base/keyed-turns.js';
import type { VolumeTurns } from '../../storage/custom-volumes/volume-turns.js';
import { inTurnsSoon } from './turns-soon.js';

const volume = (name: string) => ({ pool: 'pool', project: 'default', type: 'custom', name }) as const;

test('the wait for a busy volume ends by itself or with the signal, frees the other turns, and leaves no work behind', async () => {
  const keyed = new KeyedTurns();
  const turns: Pick<VolumeTurns, 'run'> = { run: ({ name }, work) => keyed.run(name, work) };
  const work = jest.fn(async () => undefined);
  const backup = new AbortController();
  void keyed.run('busy', () => new Promise((resolve) => backup.signal.addEventListener('abort', resolve)));
  await expect(inTurnsSoon(turns, [volume('free'), volume('busy')], { patienceMs: 1 }, work)).rejects.toThrow('Volume "busy" is busy');
  const stop = new AbortController();
  const waiting = inTurnsSoon(turns, [volume('busy')], { signal: stop.signal }, work);
  stop.abort(new Error('Stopped'));
  await expect(waiting).rejects.toThrow('Stopped');
  await inTurnsSoon(turns, [volume('free')], {}, work);
  backup.abort();
  await inTurnsSoon(turns, [volume('busy')], {}, work);
  expect(work).toHaveBeenCalledTimes(2);
});
