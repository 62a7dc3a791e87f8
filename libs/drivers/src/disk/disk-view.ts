/** Bytes from `start` to before `end`. */
export interface ByteRange {
  readonly start: number;
  readonly end: number;
}

/** A point-in-time view of a disk. Ranges ascend and do not overlap. */
export interface DiskView {
  readonly bytes: number;
  /** Every range that may differ from the earlier view, which had the same size. Undefined: not known for certain. */
  readonly changed: (() => AsyncIterable<ByteRange>) | undefined;
  /** The ranges that may hold other bytes than zeros. */
  data(): AsyncIterable<ByteRange>;
  /**
   * Up to 32 MiB. Calls may overlap.
   * @param into A buffer of at least `length` bytes that the result may be a part of. Reusing one is much faster than collecting new ones.
   */
  read(at: number, length: number, into?: Buffer): Promise<Buffer>;
}
