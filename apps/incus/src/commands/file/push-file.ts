import { closeSync, createReadStream, openSync, readSync, type Stats } from 'node:fs';
import type { FileHandle } from 'node:fs/promises';
import { type SftpClient, SftpError } from '@incus/client/sftp-client.js';
import { CodedError } from '../../coded-error.js';
import type { Cli } from '../../cli/cli.js';
import { quoted } from '../../output/go-text.js';
import { Progress } from '../../output/progress.js';
import { onFiles } from '../../output/system-error.js';
import { transferProgress } from '../../output/transfer-progress.js';
import { type Ownership, writeFile } from './remote-files.js';

export const STDIN = '/dev/stdin';
const READ_BYTES = 1024 * 1024;

export interface Source {
  readonly name: string;
  readonly handle: FileHandle | undefined;
  readonly stats: Stats;
}

export async function send(cli: Cli, sftp: SftpClient, { name, handle, stats }: Source, target: string, owner: Ownership): Promise<void> {
  const progress = new Progress(cli.quiet, (state) => `Pushing ${name} to ${target}: ${state}`);
  const onBytes = transferProgress(progress);
  async function* content(): AsyncGenerator<Buffer> {
    const options = { highWaterMark: READ_BYTES, ...(handle === undefined ? {} : { fd: handle, autoClose: false }) };
    for await (const chunk of name === STDIN && !stats.isDirectory() ? process.stdin : createReadStream(name, options)) {
      onBytes((chunk as Buffer).length, stats.size);
      yield chunk as Buffer;
    }
  }
  // A regular file never makes a read wait for long.
  const sendRegular = async (): Promise<void> => {
    const fd = handle?.fd ?? openSync(name, 'r');
    const fill = (buffer: Buffer): number => {
      const count = readSync(fd, buffer);
      if (count > 0) onBytes(count, stats.size);
      return count;
    };
    try {
      await writeFile(sftp, target, fill, owner);
    } finally {
      if (handle === undefined) closeSync(fd);
    }
  };
  try {
    await onFiles(() => (stats.isFile() && name !== STDIN ? sendRegular() : writeFile(sftp, target, content(), owner)));
  } catch (error) {
    if (error instanceof SftpError) throw new Error(`Failed to write ${quoted(target)}: ${error.message}`, { cause: error });
    // A directory can be opened, but not read.
    if ((error as NodeJS.ErrnoException).code === 'EISDIR')
      throw new CodedError('directory', `read ${name}: is a directory`, { cause: error });
    throw error;
  } finally {
    progress.done();
  }
}
