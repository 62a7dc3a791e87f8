import { PassThrough, type Readable, type Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { Fault, invalid } from '@incus/base/fault.js';
import { start } from '../../host/programs/process.js';
import { lastWords, pump } from './pump.js';

/** Runs the `send` and `receive` commands of btrfs and ZFS. */

export type Command = readonly [string, ...string[]];

interface StreamOptions {
  readonly signal: AbortSignal;
  readonly onProgress?: (bytes: number, chunk: Buffer) => void;
  /** What errors call the program, where the command starts with a wrapper. */
  readonly label?: string;
}

/** Writes the command's output to a stream, and ends the stream. */
export async function sendStream(
  argv: Command,
  open: () => Writable,
  { signal, onProgress, label = argv[0].toUpperCase() }: StreamOptions,
): Promise<void> {
  signal.throwIfAborted();
  const program = await start(argv);
  const said = lastWords(program);
  const output = open();
  const stop = (): void => program.kill('SIGKILL');
  signal.addEventListener('abort', stop, { once: true });
  // The receiver is gone, and the program would block on its output.
  output.once('error', stop);
  try {
    let bytes = 0;
    await pump(program.stdout, output, (chunk) => onProgress?.((bytes += chunk.length), chunk));
    const code = await program.exited;
    signal.throwIfAborted();
    if (output.errored !== null) throw output.errored;
    if (code !== 0) throw new Fault('internal', `Failed ${label} send: exit status ${code} (${said()})`);
  } finally {
    stop();
    signal.removeEventListener('abort', stop);
  }
}

/** Feeds a stream to the command, which has ended when this settles. @throws Fault `invalid` when the command refuses it */
export async function receiveStream(
  argv: Command,
  open: () => Readable,
  { signal, onProgress, label = argv[0].toUpperCase() }: StreamOptions,
): Promise<void> {
  signal.throwIfAborted();
  const program = await start(argv);
  const said = lastWords(program);
  program.stdout.resume();
  const input = open();
  const stop = (): void => {
    program.kill('SIGKILL');
    program.stdin.destroy();
  };
  const abort = (): void => {
    stop();
    input.destroy(signal.reason as Error);
  };
  signal.addEventListener('abort', abort, { once: true });
  try {
    let bytes = 0;
    await pump(input, program.stdin, (chunk) => onProgress?.((bytes += chunk.length), chunk));
    const code = await program.exited;
    signal.throwIfAborted();
    if (code === 0) return;
    if (/No space left on device|out of space/.test(said()))
      throw new Fault('internal', 'Failed to receive: run out of disk space', { said: said() });
    throw invalid(`Failed ${label} receive: exit status ${code} (${said()})`);
  } finally {
    stop();
    signal.removeEventListener('abort', abort);
    await program.exited;
  }
}

/** Pipes one command into another. */
export async function pipeStream(send: Command, receive: Command, signal: AbortSignal): Promise<void> {
  signal.throwIfAborted();
  const sender = await start(send);
  // Node drops the unread output of a program that has ended.
  const stream = sender.stdout.pipe(new PassThrough());
  const sent = lastWords(sender);
  const stop = (): void => {
    sender.kill('SIGKILL');
    sender.stdout.destroy();
    stream.destroy();
  };
  signal.addEventListener('abort', stop, { once: true });
  try {
    const receiver = await start(receive);
    const received = lastWords(receiver);
    receiver.stdout.resume();
    // A side that ends early closes the stream: its status and its words say why.
    await pipeline(stream, receiver.stdin).catch(stop);
    const [sendStatus, receiveStatus] = await Promise.all([sender.exited, receiver.exited]);
    signal.throwIfAborted();
    const [name, said] = [send[0].toUpperCase(), `${received()} ${sent()}`.trim()];
    if (receiveStatus !== 0) throw new Fault('internal', `Failed ${name} receive: exit status ${receiveStatus} (${said})`);
    if (sendStatus !== 0) throw new Fault('internal', `Failed ${name} send: exit status ${sendStatus} (${said})`);
  } finally {
    stop();
    signal.removeEventListener('abort', stop);
  }
}
