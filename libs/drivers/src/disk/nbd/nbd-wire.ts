/** The client's side of the NBD protocol, without I/O. The server is not trusted: none of its lengths decides how much is allocated. */
import { Fault } from '@incus/base/fault.js';

/** Yields each buffer that it wants filled with the server's next bytes. */
export type Parser<T> = Generator<Buffer, T, void>;

export const violation = (what: string): Fault => new Fault('internal', `Invalid reply from the NBD server: ${what}`);

export function* take(bytes: number, bytesMax = bytes): Parser<Buffer> {
  if (bytes > bytesMax) throw violation(`a part of ${bytes} bytes, but at most ${bytesMax} are allowed`);
  const buffer = Buffer.allocUnsafe(bytes);
  yield buffer;
  return buffer;
}

/** @returns A function that passes bytes to the parser, and throws its errors. */
export function feeding(parser: Parser<never>): (chunk: Buffer) => void {
  let wanted: Buffer = parser.next().value;
  let filled = 0;
  return (chunk) => {
    for (let at = 0; at < chunk.length;) {
      const copied = chunk.copy(wanted, filled, at);
      at += copied;
      for (filled += copied; filled === wanted.length; filled = 0) wanted = parser.next().value;
    }
  };
}

/** The server's message, fit for an error. */
export const printable = (text: Buffer): string => text.toString('latin1', 0, 200).replace(/[^ -~]/g, '?');

export function numbers(...values: readonly number[]): Buffer {
  const buffer = Buffer.alloc(4 * values.length);
  for (const [index, value] of values.entries()) buffer.writeUInt32BE(value, 4 * index);
  return buffer;
}
