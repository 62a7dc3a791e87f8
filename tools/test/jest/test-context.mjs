/**
 * jest-circus keeps the running test in an `AsyncLocalStorage`, which slows down every promise before Node 24. Our tests run one after
 * the other, so a variable is enough: an uncaught error fails the test that is running.
 */
import hooks from 'node:async_hooks';

class RunningTest {
  /** @type {unknown} */
  #context;

  getStore() {
    return this.#context;
  }

  /** @param {unknown} context @param {() => Promise<unknown>} work */
  async run(context, work) {
    const outer = this.#context;
    this.#context = context;
    try {
      return await work();
    } finally {
      this.#context = outer;
    }
  }
}

/** @template T @param {() => T} load Loads jest-circus. */
export function withoutAsyncContext(load) {
  const { AsyncLocalStorage } = hooks;
  Object.assign(hooks, { AsyncLocalStorage: RunningTest });
  try {
    return load();
  } finally {
    Object.assign(hooks, { AsyncLocalStorage });
  }
}
