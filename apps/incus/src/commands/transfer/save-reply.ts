import { randomBytes } from 'node:crypto';
import { createWriteStream, existsSync, openSync, realpathSync, rmSync, type Stats, statSync } from 'node:fs';
import { chmod, chown, rename } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { dirname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { messageOf } from '@incus/base/fault.js';
import type { Progress } from '../../output/progress.js';
import { printRaw } from '../../output/stdio.js';
import { transferProgress } from '../../output/transfer-progress.js';

/** Whether data goes to standard output, where nothing else may be printed then. */
export const isStandardOutput = (file: string): boolean => ['-', '/dev/stdout', '/dev/fd/1', '/proc/self/fd/1'].includes(file);

/** The connection ended before the body did. */
export class BrokenDownload extends Error {}

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/**
 * Saves a download in a file or on standard output. The file gets its name when it is complete, so a broken download leaves an
 * existing file as it was. Only its owner may read a new file.
 */
export async function saveReply(reply: IncomingMessage, target: string, progress: Progress): Promise<void> {
  const chunks = chunksOf(reply, progress);
  try {
    if (isStandardOutput(target)) {
      for await (const chunk of chunks) printRaw(chunk);
      return;
    }
    const existing = statSync(target, { throwIfNoEntry: false });
    if (existing === undefined || existing.isFile()) await replaceFile(chunks, existing ? realpathSync(target) : target, existing);
    else await pipeline(chunks, createWriteStream(target));
  } finally {
    reply.destroy();
    progress.clear();
  }
}

async function* chunksOf(reply: IncomingMessage, progress: Progress): AsyncGenerator<Buffer> {
  const total = Number(reply.headers['content-length'] ?? 0) || undefined;
  const onBytes = transferProgress(progress);
  try {
    for await (const chunk of reply as AsyncIterable<Buffer>) {
      onBytes(chunk.length, total);
      yield chunk;
    }
  } catch (error) {
    if (reply.errored !== error) throw error;
    throw new BrokenDownload(`The download broke off (${messageOf(error)}). The log of the server may say why`, { cause: error });
  }
}

async function replaceFile(chunks: AsyncIterable<Buffer>, file: string, existing: Stats | undefined): Promise<void> {
  const partial = join(dirname(file), `.incus-partial-${randomBytes(6).toString('hex')}`);
  const onSignal = (signal: NodeJS.Signals): void => {
    rmSync(partial, { force: true });
    process.kill(process.pid, signal);
  };
  for (const signal of SIGNALS) process.once(signal, onSignal);
  try {
    await pipeline(chunks, createWriteStream(partial, { fd: openSync(partial, 'wx', 0o600) }));
    if (existing !== undefined) await inherit(partial, existing);
    await rename(partial, file);
  } catch (error) {
    // The user knows the file by its final name.
    if ((error as NodeJS.ErrnoException).path === partial) (error as NodeJS.ErrnoException).path = file;
    throw error;
  } finally {
    for (const signal of SIGNALS) process.off(signal, onSignal);
    if (existsSync(partial)) rmSync(partial);
  }
}

/** Only root can give a file to a different user. */
async function inherit(file: string, { uid, gid, mode }: Stats): Promise<void> {
  if (process.getuid?.() === 0) await chown(file, uid, gid);
  await chmod(file, mode & 0o777);
}
