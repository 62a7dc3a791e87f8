/** Work whose result all callers share. One run is under way at a time, and callers that come during it share the next one. */
export class SharedRun<T> {
  private running: Promise<unknown> = Promise.resolve();
  private waiting: Promise<T> | undefined;

  constructor(private readonly work: () => Promise<T>) {}

  /** The result of a run that begins after this call. */
  next(): Promise<T> {
    if (this.waiting !== undefined) return this.waiting;
    const run = this.running.then(() => {
      this.waiting = undefined;
      return this.work();
    });
    this.waiting = run;
    // Its callers get its failure. The next run only waits for its end.
    this.running = Promise.allSettled([run]).then(() => undefined);
    return run;
  }
}
