/** Calls that may hang beyond any kill. Callers with the same key share one, so that they do not pile up. */
export class SharedCalls<T> {
  private readonly running = new Map<string, Promise<T>>();

  constructor(
    private readonly deadlineMs: number,
    private readonly lateError: (key: string) => Error,
  ) {}

  /** After the deadline it rejects, also for new callers, until the call has ended. */
  run(key: string, call: () => Promise<T>): Promise<T> {
    const result =
      this.running.get(key) ??
      new Promise<T>((resolve, reject) => {
        const timer = setTimeout(() => reject(this.lateError(key)), this.deadlineMs).unref();
        const end = (): void => {
          clearTimeout(timer);
          this.running.delete(key);
        };
        call().finally(end).then(resolve, reject);
      });
    this.running.set(key, result);
    return result;
  }
}
