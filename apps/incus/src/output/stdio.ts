import { writeSync } from 'node:fs';
import type { Writable } from 'node:stream';
import { isatty } from 'node:tty';
import { withLocalTimes } from './dates.js';
import { systemErrorText } from './system-error.js';
import { visibleLine, visibleText } from './visible-text.js';

/** Long enough not to spin, short enough not to be felt. */
const RETRY_MS = 2;

/** Exits as after SIGPIPE if the reader is gone. Otherwise returns the error to report. */
function writeFailure(fd: number, cause: unknown): Error {
  const { code, message } = cause as NodeJS.ErrnoException;
  if (code === 'EPIPE') process.exit(141);
  const path = fd === 1 ? '/dev/stdout' : '/dev/stderr';
  return new Error(systemErrorText({ code, syscall: 'write', path }) ?? `write ${path}: ${code ?? message}`, { cause });
}

/** Writes everything before returning, so that no output is lost when the process ends. */
function writeAll(fd: number, data: string | Uint8Array): void {
  if (process.platform === 'win32' && isatty(fd)) {
    // As bytes a Windows console takes text for its old code page. Node's streams write to it at once, too.
    (fd === 1 ? process.stdout : process.stderr).write(data);
    return;
  }
  const bytes = typeof data === 'string' ? Buffer.from(data) : data;
  let at = 0;
  while (at < bytes.length) {
    try {
      at += writeSync(fd, bytes, at);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw writeFailure(fd, error);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_MS);
    }
  }
}

/** To standard output, with control characters escaped: most text comes from a server, and so from its other users. */
export const print = (text: string): void => writeAll(1, visibleText(text));

export const printLine = (text = ''): void => print(`${text}\n`);

/** To standard output, unchanged: for file contents, single values that scripts read, and the client's own terminal sequences. */
export const printRaw = (data: string | Uint8Array): void => writeAll(1, data);

export const printRawLine = (text = ''): void => printRaw(`${text}\n`);

/** To standard error, with control characters escaped. */
export const printError = (text: string): void => writeAll(2, visibleText(text));

export const printErrorLine = (text = ''): void => printError(`${text}\n`);

/** One line on standard error, also with `--quiet`. */
export const printWarning = (text: string): void => printErrorLine(`Warning: ${visibleLine(withLocalTimes(text))}`);

/** Ends a command whose streamed output cannot be written. */
export function exitOnWriteError(fd: number, error: unknown): never {
  const { message } = writeFailure(fd, error);
  if (fd === 1) printErrorLine(`Error: ${message}`);
  return process.exit(1);
}

let streamed: readonly Writable[] = [];

/** Node queues what a full pipe does not take, and `process.exit` would drop it. */
export async function streamedOutputWritten(): Promise<void> {
  const queued = streamed.filter(({ writableLength }) => writableLength > 0);
  await Promise.all(queued.map((stream) => new Promise((resolve) => void stream.write('', resolve))));
}

/** For commands that stream to process.stdout: its reader may go away at any time. */
export function exitOnClosedOutput(): void {
  streamed = [process.stdout, process.stderr];
  process.stdout.on('error', (error) => exitOnWriteError(1, error));
  process.stderr.on('error', (error) => exitOnWriteError(2, error));
}
