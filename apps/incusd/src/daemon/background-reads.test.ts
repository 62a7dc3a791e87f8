import { setImmediate as turn } from 'node:timers/promises';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import type { Commit, Store, Watcher } from '@incus/db/store/store.js';
import { ImageFetcher } from '../instances/images/image-fetcher.js';
import { ImageRefreshScheduler } from '../instances/images/remote/image-refresh-scheduler.js';
import { DescriptionKeeper } from '../instances/exports/description-keeper.js';

/** Nobody waits for work in the background: what it throws would end the daemon. */

const DAMAGED = new Error('SQLITE_IOERR: disk I/O error');
const error = jest.fn();
const log = { error, warn: jest.fn(), info: jest.fn() } as never;
const none = {} as never;

/** A database that can be read until it fails. */
class FailingStore {
  fails = false;
  revision = 1;
  tell: Watcher = () => undefined;
  constructor(private readonly content: unknown) {}
  readNow(): unknown {
    if (this.fails) throw DAMAGED;
    return this.content;
  }
  watch(watcher: Watcher): () => void {
    this.tell = watcher;
    return () => undefined;
  }
  changed(table: string): void {
    this.tell({ revision: ++this.revision, changes: [{ table }], events: [] } as unknown as Commit);
  }
  get asStore(): Store {
    return this as unknown as Store;
  }
}

beforeEach(() => {
  error.mockClear();
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate', 'queueMicrotask', 'performance', 'Date'] });
});
afterEach(() => void jest.useRealTimers());

test('updates of images', async () => {
  const store = new FailingStore([]);
  store.fails = true;
  const refresh = new ImageRefreshScheduler(store.asStore, none, () => 'none', none, none, log);
  refresh.start();
  await turn();
  await refresh.stop();
  expect(error).toHaveBeenCalledWith({ err: DAMAGED }, expect.stringContaining('updates of images'));
});

test('files of deleted images', async () => {
  const store = new FailingStore(new Set());
  const fetcher = new ImageFetcher(store.asStore, none, none, none, () => 'none', log);
  fetcher.start();
  store.fails = true;
  store.changed('images');
  await fetcher.stop();
  expect(error).toHaveBeenCalledWith({ err: DAMAGED }, expect.stringContaining('deleted images'));
});

test('descriptions of instances', async () => {
  const store = new FailingStore([]);
  const local = { describedRevision: () => 0 } as never;
  const keeper = new DescriptionKeeper(store.asStore, local, none, { id: 1 } as never, none, log);
  keeper.start();
  store.fails = true;
  const settled = keeper.settled();
  await jest.advanceTimersByTimeAsync(60_000);
  await settled;
  expect(error).toHaveBeenCalledWith({ err: DAMAGED }, expect.stringContaining('instances to describe'));
});
