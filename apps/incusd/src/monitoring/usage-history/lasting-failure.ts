import type { Log } from '../../core/log.js';

/** Logs a failure of repeated work once, and again only after the work has succeeded in between. */
export class LastingFailure {
  private isFailing = false;

  constructor(
    private readonly log: Pick<Log, 'warn'>,
    private readonly message: string,
    private readonly fields: object = {},
  ) {}

  report(error: unknown): void {
    if (!this.isFailing) this.log.warn({ ...this.fields, err: error }, this.message);
    this.isFailing = true;
  }

  /** Never rejects. @returns Undefined if the work failed. */
  async attempt<T>(work: () => Promise<T> | T): Promise<T | undefined> {
    try {
      const result = await work();
      this.isFailing = false;
      return result;
    } catch (error) {
      this.report(error);
      return undefined;
    }
  }
}
