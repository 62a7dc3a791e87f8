/**
 * Reads a stream in pieces of the reader's choosing: exact sizes for headers, whatever is there for bodies. Holds at most
 * one chunk plus what an exact read asks for, so back-pressure reaches the producer.
 */
export class ByteSource {
  private readonly chunks: AsyncIterator<Buffer>;
  private pending: Buffer = Buffer.alloc(0);
  /** Bytes handed out so far. */
  consumed = 0;

  constructor(stream: AsyncIterable<Buffer>) {
    this.chunks = stream[Symbol.asyncIterator]();
  }

  /** Exactly `length` bytes, or fewer when the stream ends before. */
  async read(length: number): Promise<Buffer> {
    if (this.pending.length < length) await this.gather(length);
    return this.take(length);
  }

  /** Fills `target`. @returns Its filled part, which is shorter only when the stream ends */
  async readInto(target: Buffer): Promise<Buffer> {
    let filled = 0;
    for (let copied = -1; copied !== 0 && filled < target.length; filled += copied)
      copied = (await this.readSome(target.length - filled)).copy(target, filled);
    return target.subarray(0, filled);
  }

  /** Between 1 and `lengthMax` bytes, without copying; none at the end of the stream. */
  async readSome(lengthMax: number): Promise<Buffer> {
    while (this.pending.length === 0) {
      const next = await this.chunks.next();
      if (next.done === true) return Buffer.alloc(0);
      this.pending = next.value;
    }
    return this.take(lengthMax);
  }

  /** Passes over `length` bytes. @returns false when the stream ends before */
  async skip(length: number): Promise<boolean> {
    for (let left = length; left > 0;) {
      const { length: passed } = await this.readSome(left);
      if (passed === 0) return false;
      left -= passed;
    }
    return true;
  }

  private take(lengthMax: number): Buffer {
    const taken = this.pending.subarray(0, lengthMax);
    this.pending = this.pending.subarray(taken.length);
    this.consumed += taken.length;
    return taken;
  }

  private async gather(length: number): Promise<void> {
    const parts = [this.pending];
    let have = this.pending.length;
    while (have < length) {
      const next = await this.chunks.next();
      if (next.done === true) break;
      parts.push(next.value);
      have += next.value.length;
    }
    this.pending = Buffer.concat(parts, have);
  }
}
