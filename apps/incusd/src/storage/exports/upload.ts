import { finished, PassThrough, type Readable } from 'node:stream';
import { invalid } from '@incus/base/fault.js';
import type { ArrivingFile } from '@incus/drivers/image/archive/arriving-file.js';
import { ByteSource } from '@incus/drivers/image/archive/byte-source.js';
import { blocksOf, writeSparse } from '@incus/drivers/image/archive/sparse-file.js';
import { rm } from '@incus/drivers/host/lanes/files.js';
import type { DiskClaim } from '../core/disk-claims.js';

/** The body of one request. What is stored of it counts against the project's `limits.disk`. */
export class Upload implements ArrivingFile {
  /** Unlike the body, it can be destroyed while the client still waits for its response. */
  private readonly buffer = new PassThrough();
  private readonly source: ByteSource;
  private readonly stopped = new AbortController();
  private storedBytes: number | undefined;
  private isStored = false;
  /** Resolves when the client has sent everything. */
  readonly received: Promise<void>;

  constructor(
    readonly file: string,
    private readonly body: Readable,
    readonly claim: DiskClaim,
    private readonly announcedBytes?: number,
  ) {
    this.source = new ByteSource(body.pipe(this.buffer));
    // Readers get the error from their iterator.
    this.buffer.on('error', () => undefined);
    this.received = new Promise((resolve) => {
      finished(body, (error) => (error ? this.stop(invalid(`The upload broke off: ${error.message}`)) : resolve()));
    });
  }

  /** Aborts before a reader sees the end of an upload that is not whole. */
  get signal(): AbortSignal {
    return this.stopped.signal;
  }

  get bytes(): number | undefined {
    return this.isStored ? this.storedBytes : this.announcedBytes;
  }

  get rest(): AsyncIterable<Buffer> | undefined {
    return this.isStored ? undefined : this.unread();
  }

  /** Stores so many more bytes, or fewer if the body ends. */
  async store(bytes: number): Promise<void> {
    if (this.isStored) return;
    const start = this.storedBytes ?? 0;
    const take = (stored: number): void => this.claim.take(stored);
    this.storedBytes = await writeSparse(
      this.file,
      blocksOf(this.source, start, bytes),
      take,
      this.storedBytes === undefined ? 'wx' : 'r+',
    );
    this.isStored = this.storedBytes < start + bytes;
  }

  complete(): Promise<void> {
    return this.store(Infinity);
  }

  /** Fails the readers. */
  stop(reason: Error): void {
    this.stopped.abort(reason);
    this.drop(reason);
  }

  async discard(): Promise<void> {
    this.drop();
    await rm(this.file, { force: true }).finally(() => this.claim.release());
  }

  /** Some clients read the response only after they have sent the whole body. */
  private drop(reason?: Error): void {
    this.body.unpipe(this.buffer).resume();
    this.buffer.destroy(reason);
  }

  private async *unread(): AsyncGenerator<Buffer> {
    for (let chunk = await this.source.readSome(Infinity); chunk.length > 0; chunk = await this.source.readSome(Infinity)) yield chunk;
  }
}
