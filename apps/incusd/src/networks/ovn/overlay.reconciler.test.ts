import { afterEach, expect, jest, test } from '@jest/globals';
import { OverlayReconciler } from './overlay.reconciler.js';

afterEach(() => void jest.useRealTimers());

/** A reconciler without networks. Each of its runs lasts until the test ends it. */
function started() {
  jest.useFakeTimers();
  const settings = { onForeignChange: (): void => undefined };
  const runs: ((failures: unknown[]) => void)[] = [];
  const take = (work: () => Promise<unknown>) => work().then(() => new Promise((resolve) => runs.push(resolve)));
  const store = { watch: () => () => undefined };
  const repair = { hasNetworks: () => false, run: () => Promise.resolve([]) };
  const parts = [store, settings, { take }, repair, {}, { error: () => undefined }];
  new OverlayReconciler(...(parts as unknown as ConstructorParameters<typeof OverlayReconciler>)).start();
  const changeAndWait = async (): Promise<void> => {
    settings.onForeignChange();
    await jest.advanceTimersByTimeAsync(1_000);
  };
  return { runs, changeAndWait };
}

test('any number of changes during a comparison cause one more comparison after it', async () => {
  const { runs, changeAndWait } = started();
  for (let count = 0; count < 20; count++) await changeAndWait();
  expect(runs).toHaveLength(1);
  for (const at of [0, 1]) {
    runs[at]?.([]);
    await jest.advanceTimersByTimeAsync(60_000);
    expect(runs).toHaveLength(2);
  }
});

test('changes during a failing comparison do not shorten the back-off', async () => {
  const { runs, changeAndWait } = started();
  await changeAndWait();
  for (const [at, pauseMs] of [1_000, 2_000, 4_000].entries()) {
    await changeAndWait();
    runs[at]?.([new Error('failed')]);
    await jest.advanceTimersByTimeAsync(pauseMs - 1);
    expect(runs).toHaveLength(at + 1);
    await jest.advanceTimersByTimeAsync(1);
    expect(runs).toHaveLength(at + 2);
  }
});
