import { Duplex } from 'node:stream';

/** One end of an in-memory connection. What is written to one end is read from the other. */
class End extends Duplex {
  peer: End | undefined;
  private readonly waiting: (() => void)[] = [];

  override _read(): void {
    this.waiting.shift()?.();
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: () => void): void {
    const { peer } = this;
    if (peer === undefined || peer.destroyed || peer.push(chunk)) done();
    else peer.waiting.push(done);
  }

  override _final(done: () => void): void {
    this.peer?.push(null);
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    const { peer } = this;
    this.peer = undefined;
    // Not in this turn: the other end may be the one that is destroying us.
    if (peer !== undefined && !peer.destroyed) setImmediate(() => peer.destroy());
    done(error);
  }
}

export function duplexPair(): [Duplex, Duplex] {
  const [left, right] = [new End(), new End()];
  left.peer = right;
  right.peer = left;
  return [left, right];
}
