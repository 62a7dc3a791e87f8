/** Many readers or one writer, first come first served, so that a writer waits for the readers before it only. */
export class SharedLock {
  private writers: Promise<void> = Promise.resolve();
  private readers = new Set<Promise<void>>();

  async shared<T>(work: () => Promise<T>): Promise<T> {
    const before = this.writers;
    const { done, release } = ticket();
    this.readers.add(done);
    try {
      await before;
      return await work();
    } finally {
      this.readers.delete(done);
      release();
    }
  }

  async exclusive<T>(work: () => Promise<T>): Promise<T> {
    const before = Promise.all([this.writers, ...this.readers]);
    const { done, release } = ticket();
    this.writers = done;
    try {
      await before;
      return await work();
    } finally {
      release();
    }
  }
}

function ticket(): { readonly done: Promise<void>; readonly release: () => void } {
  let release: () => void = () => undefined;
  const done = new Promise<void>((resolve) => {
    release = resolve;
  });
  return { done, release };
}
