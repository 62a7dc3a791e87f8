const TICK_MS = 1000;
const CLEAR_LINE = '\r\u001b[K';

type Stream = Pick<NodeJS.WriteStream, 'isTTY' | 'write'>;

/** The lines of `lxd-to-incus`. On a terminal, a line below them shows how long the current step has run. */
export class StepOutput {
  private stepStartedMs = 0;
  private timer: NodeJS.Timeout | undefined;

  constructor(private readonly stream: Stream) {}

  readonly print = (line: string): void => {
    this.stream.write(`${this.timer === undefined ? '' : CLEAR_LINE}${line}\n`);
    this.stepStartedMs = performance.now();
  };

  /** Shows progress while `work` runs. The work must not ask questions. */
  async during<T>(work: () => Promise<T>): Promise<T> {
    if (!this.stream.isTTY) return work();
    this.stepStartedMs = performance.now();
    const show = (): void =>
      void this.stream.write(`${CLEAR_LINE}Working: ${Math.floor((performance.now() - this.stepStartedMs) / 1000)}s`);
    this.timer = setInterval(show, TICK_MS);
    show();
    try {
      return await work();
    } finally {
      clearInterval(this.timer);
      this.timer = undefined;
      this.stream.write(CLEAR_LINE);
    }
  }
}
