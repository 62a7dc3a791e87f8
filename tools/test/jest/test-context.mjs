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
  // From Node 22 on, the property has no setter.
  Object.defineProperty(hooks, 'AsyncLocalStorage', { value: RunningTest });
  try {
    return load();
  } finally {
    Object.defineProperty(hooks, 'AsyncLocalStorage', { value: AsyncLocalStorage });
  }
}
