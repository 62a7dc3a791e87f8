import type { Readable } from 'node:stream';

/** Resolves when a paused stream has something new to read, or has ended. */
export function untilReadable(stream: Readable): Promise<void> {
  if (stream.destroyed || stream.readableEnded) return Promise.resolve();
  const events = ['readable', 'end', 'close'];
  return new Promise((resolve) => {
    const done = (): void => {
      for (const event of events) stream.off(event, done);
      resolve();
    };
    for (const event of events) stream.on(event, done);
  });
}

/** The bytes that follow stay in the stream. @returns Undefined when the stream ends before. */
export async function readExactly(stream: Readable, size: number): Promise<Buffer | undefined> {
  const parts: Buffer[] = [];
  for (let missing = size; missing > 0;) {
    const chunk = stream.read(Math.min(missing, stream.readableLength) || undefined) as Buffer | null;
    if (chunk === null) {
      if (stream.destroyed || stream.readableEnded) return undefined;
      await untilReadable(stream);
      continue;
    }
    if (chunk.length > missing) stream.unshift(chunk.subarray(missing));
    parts.push(chunk.subarray(0, missing));
    missing -= chunk.length;
  }
  return Buffer.concat(parts);
}
