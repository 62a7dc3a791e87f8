import type { Readable, Writable } from 'node:stream';
import type { RunningProcess } from '../../host/programs/process.js';

const SAID_BYTES_MAX = 2000;

/**
 * Forwards all data and the end of the stream. If the reader is gone, the rest is read and dropped, because the writer
 * could not finish otherwise.
 */
export async function pump(from: Readable, to: Writable, count: (chunk: Buffer) => void): Promise<void> {
  let wake: (() => void) | undefined;
  let isGone = to.destroyed;
  for (const event of ['drain', 'close', 'error'] as const) {
    to.on(event, () => {
      isGone ||= event !== 'drain';
      wake?.();
    });
  }
  for await (const chunk of from.iterator({ destroyOnReturn: false })) {
    if (isGone) continue;
    count(chunk as Buffer);
    if (!to.write(chunk)) await new Promise<void>((resolve) => (wake = resolve));
  }
  if (!isGone) {
    await new Promise<void>((resolve) => {
      wake = resolve;
      to.end(resolve);
    });
  }
}

/** What a program complained about, by the time it is asked for. */
export function lastWords(program: RunningProcess): () => string {
  let said = '';
  program.stderr.on('data', (chunk: Buffer) => {
    said = (said + chunk.toString('utf8')).slice(-SAID_BYTES_MAX);
  });
  return () => said.trim().replaceAll('\n', ' ');
}
