/** The `jest` object: mock functions, fake timers and the timeout. Modules cannot be mocked, because test files share them. */
import { ModernFakeTimers } from '@jest/fake-timers';
import { ModuleMocker } from 'jest-mock';

/** Where jest-circus looks for the timeout of a file. */
const TIMEOUT = Symbol.for('TEST_TIMEOUT_SYMBOL');
const REAL_TIMERS = { setTimeout, clearTimeout, setInterval, clearInterval, setImmediate, clearImmediate, Date };

/** Given `globalThis` itself, the fake timers would also replace those of `node:timers`, which Node's own modules use. */
const globals = new Proxy(globalThis, {
  get: (target, name) => Reflect.get(target, name),
  set: (target, name, value) => Reflect.set(target, name, value),
});
const config = /** @type {ConstructorParameters<typeof ModernFakeTimers>[0]['config']} */ ({ fakeTimers: {} });
const timers = new ModernFakeTimers({ global: globals, config });
const mocks = new ModuleMocker(globalThis);

export const jest = {
  fn: mocks.fn.bind(mocks),
  spyOn: mocks.spyOn.bind(mocks),
  clearAllMocks: mocks.clearAllMocks.bind(mocks),
  resetAllMocks: mocks.resetAllMocks.bind(mocks),
  restoreAllMocks: mocks.restoreAllMocks.bind(mocks),

  /**
   * `process.nextTick` stays real: Node's streams and sockets depend on it.
   * @param {NonNullable<Parameters<ModernFakeTimers['useFakeTimers']>[0]>} options
   */
  useFakeTimers: (options = {}) => timers.useFakeTimers({ ...options, doNotFake: ['nextTick', ...(options.doNotFake ?? [])] }),
  useRealTimers: timers.useRealTimers.bind(timers),
  advanceTimersByTime: timers.advanceTimersByTime.bind(timers),
  advanceTimersByTimeAsync: timers.advanceTimersByTimeAsync.bind(timers),
  runAllTimers: timers.runAllTimers.bind(timers),
  runAllTimersAsync: timers.runAllTimersAsync.bind(timers),
  runOnlyPendingTimers: timers.runOnlyPendingTimers.bind(timers),
  runOnlyPendingTimersAsync: timers.runOnlyPendingTimersAsync.bind(timers),
  getTimerCount: timers.getTimerCount.bind(timers),
  setSystemTime: timers.setSystemTime.bind(timers),

  /** @param {number} ms */
  setTimeout: (ms) => void Reflect.set(globalThis, TIMEOUT, ms),
};

/** Undoes what a test file did through {@link jest}. */
export function resetJest() {
  mocks.restoreAllMocks();
  mocks.clearAllMocks();
  timers.useRealTimers();
  // Restoring a spy on a fake timer puts that fake back, even after the real timers have returned.
  Object.assign(globalThis, REAL_TIMERS);
  Reflect.deleteProperty(globalThis, TIMEOUT);
}
