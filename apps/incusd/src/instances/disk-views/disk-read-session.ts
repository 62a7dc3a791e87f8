import { once } from 'node:events';
import { Fault, invalid } from '@incus/base/fault.js';
import type { ByteRange, DiskView } from '@incus/drivers/disk/disk-view.js';
import type { DiskReader, NbdLock } from '../../core/changes/nbd-lock.js';

const READ_BYTES_MAX = 32 * 1024 ** 2;

/** What one request for views holds. An interruption frees all of it, even if the reader is stuck. */
export class DiskReadSession implements DiskReader {
  private readonly ending = new AbortController();
  readonly signal: AbortSignal = this.ending.signal;
  private readonly locks: NbdLock[] = [];
  private readonly cleanups: (() => Promise<void> | void)[] = [];
  private readonly waiting = new Set<() => void>();
  private freed = Promise.resolve();

  /** @param onProblem Gets the errors of the cleanup, which do not concern the data that was read. */
  constructor(
    readonly name: string,
    private readonly onProblem: (error: unknown) => void,
  ) {}

  /** The lock is released at the end, after all cleanups. */
  hold(lock: NbdLock): NbdLock {
    this.locks.push(lock);
    if (this.signal.aborted) this.free();
    return lock;
  }

  /** Cleanups run newest first. */
  atEnd(cleanup: () => Promise<void> | void): void {
    this.cleanups.push(cleanup);
    if (this.signal.aborted) this.free();
  }

  interrupt(reason: unknown): void {
    this.ending.abort(reason);
    this.free();
  }

  /** Resolves when everything is free. */
  end(reason: Fault = new Fault('internal', 'The disk was read after its view had ended')): Promise<void> {
    this.interrupt(reason);
    return this.freed;
  }

  /** Resolves when the session has ended or was interrupted, and everything is free. */
  async untilFree(): Promise<void> {
    if (!this.signal.aborted) await once(this.signal, 'abort');
    await this.freed;
  }

  /** Rejects as soon as the session is interrupted, and never returns a result from after that. */
  unlessInterrupted<T>(work: () => Promise<T>): Promise<T> {
    const { signal } = this;
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const abort = (): void => reject(signal.reason);
      this.waiting.add(abort);
      void work()
        .then(resolve, reject)
        .finally(() => this.waiting.delete(abort));
    });
  }

  /** After an interruption the disk may change, so the view must not deliver anything more. */
  guard(view: DiskView): DiskView {
    const { bytes, changed } = view;
    return {
      bytes,
      changed: changed === undefined ? undefined : () => this.guarded(changed()),
      data: () => this.guarded(view.data()),
      read: async (at, length, into) => {
        const isValid = [at, length].every((value) => Number.isSafeInteger(value) && value >= 0);
        if (!isValid || length > Math.min(READ_BYTES_MAX, into?.length ?? length) || at + length > bytes)
          throw invalid(`Cannot read ${length} bytes at offset ${at} from a disk of ${bytes} bytes`);
        return this.unlessInterrupted(() => view.read(at, length, into));
      },
    };
  }

  private async *guarded(ranges: AsyncIterable<ByteRange>): AsyncGenerator<ByteRange> {
    const iterator = ranges[Symbol.asyncIterator]();
    for (;;) {
      const next = await this.unlessInterrupted(() => iterator.next());
      if (next.done === true) return;
      yield next.value;
    }
  }

  private free(): void {
    for (const abort of this.waiting) abort();
    const [locks, cleanups] = [this.locks.splice(0), this.cleanups.splice(0).reverse()];
    for (const lock of locks) lock.isEnding = true;
    this.freed = this.freed.then(async () => {
      for (const cleanup of cleanups) await Promise.resolve().then(cleanup).catch(this.onProblem);
      for (const lock of locks) lock.release();
    });
  }
}
