import { randomBytes } from 'node:crypto';
import { createWriteStream, existsSync, lstatSync, openSync, realpathSync, rmSync, type Stats, statSync } from 'node:fs';
import { chmod, chown, rename } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { dirname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { messageOf } from '@incus/base/fault.js';
import { CodedError } from '../../coded-error.js';
import { quoted } from '../../output/go-text.js';
import type { Progress } from '../../output/progress.js';
import { printRaw } from '../../output/stdio.js';
import { transferProgress } from '../../output/transfer-progress.js';

/** Whether data goes to standard output, where nothing else may be printed then. */
export const isStandardOutput = (file: string): boolean => ['-', '/dev/stdout', '/dev/fd/1', '/proc/self/fd/1'].includes(file);

/** A pipe or a terminal has no content to lose. @throws Error if the file exists and must not be overwritten */
export function requireFreeTarget(file: string, mayOverwrite: boolean): void {
  if (mayOverwrite || isStandardOutput(file) || lstatSync(file, { throwIfNoEntry: false }) === undefined) return;
  const stats = statSync(file, { throwIfNoEntry: false });
  if (stats?.isFIFO() || stats?.isCharacterDevice()) return;
  throw new CodedError('target-exists', `Target path ${quoted(file)} already exists`);
}

/** The connection ended before the body did. */
export class BrokenDownload extends Error {}

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/**
 * Saves a download in a file or on standard output. The file gets its name when it is complete, so a broken download leaves an
 * existing file as it was. Only its owner may read a new file.
 * @param mayOverwrite False: a file that appears during the download stays too.
 */
export async function saveReply(reply: IncomingMessage, target: string, progress: Progress, mayOverwrite = true): Promise<void> {
  const chunks = chunksOf(reply, progress);
  try {
    if (isStandardOutput(target)) {
      for await (const chunk of chunks) printRaw(chunk);
      return;
    }
    const existing = statSync(target, { throwIfNoEntry: false });
    const file = existing?.isFile() ? realpathSync(target) : target;
    if (existing === undefined || existing.isFile()) await replaceFile(chunks, file, existing, mayOverwrite);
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

async function replaceFile(chunks: AsyncIterable<Buffer>, file: string, existing: Stats | undefined, mayOverwrite: boolean): Promise<void> {
  const partial = join(dirname(file), `.incus-partial-${randomBytes(6).toString('hex')}`);
  const onSignal = (signal: NodeJS.Signals): void => {
    rmSync(partial, { force: true });
    process.kill(process.pid, signal);
  };
  for (const signal of SIGNALS) process.once(signal, onSignal);
  try {
    await pipeline(chunks, createWriteStream(partial, { fd: openSync(partial, 'wx', 0o600) }));
    if (existing !== undefined) await inherit(partial, existing);
    requireFreeTarget(file, mayOverwrite);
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
