/** A transfer must bring so many bytes in so much waiting: 546 bytes a second. */
export const PROGRESS_MIN = { bytes: 64 * 1024, ms: 120_000 } as const;

export class TooSlow extends Error {
  constructor() {
    super(`The server sent less than ${PROGRESS_MIN.bytes / 1024} KiB in ${PROGRESS_MIN.ms / 1000} s`);
  }
}

/** Ends a transfer that trickles. The timeout of the connection ends one that is silent, so this needs no timer. */
export class ProgressGuard {
  private bytes = 0;
  private waitedMs = 0;

  constructor(private readonly nowMs: () => number = () => performance.now()) {}

  /** Time in which the reader is busy does not count. A resumed transfer passes the same guard. @throws TooSlow */
  async *watch(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    let askedMs = this.nowMs();
    for await (const chunk of chunks) {
      this.waitedMs += this.nowMs() - askedMs;
      this.bytes += chunk.length;
      if (this.bytes >= PROGRESS_MIN.bytes) this.bytes = this.waitedMs = 0;
      if (this.waitedMs > PROGRESS_MIN.ms) throw new TooSlow();
      yield chunk;
      askedMs = this.nowMs();
    }
  }
}
