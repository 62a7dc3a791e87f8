import { expect, test } from '@jest/globals';
import { Replicas } from '../../../../test/fixtures/replicas.js';
import { HISTORY_BYTES } from './history.js';
import type { Store } from './store.js';

test('the history of large changes stays below its limit, and a watcher from before is told that they are forgotten', async () => {
  const { max } = HISTORY_BYTES;
  HISTORY_BYTES.max = 1_000_000;
  const replicas = await Replicas.start();
  try {
    const [store] = replicas.stores as [Store];
    const first = store.revision;
    for (let change = 0; change < 20; change++)
      await store.transaction(async (tx) => void tx.run('UPDATE projects SET description = ? WHERE id = 1', `${change}`.padEnd(100_000)));
    const kept = store.readNow((view) => view.get<{ bytes: number }>('SELECT total(length(outcome)) AS bytes FROM commits'));
    expect(kept?.bytes).toBeLessThanOrEqual(HISTORY_BYTES.max);
    expect(() => store.commitsAfter(first)).toThrow('no longer in the history');
    expect(store.commitsAfter(store.revision - 2)).toHaveLength(2);
    await replicas.expectSame();
  } finally {
    HISTORY_BYTES.max = max;
    await replicas.dispose();
  }
});
