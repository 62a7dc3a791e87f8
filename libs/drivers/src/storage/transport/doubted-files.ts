import type { Channel } from './channel.js';
import { readingOnly, writingOnlyIn } from './enclosure.js';
import { receiveStream, sendStream } from './stream-programs.js';

/**
 * rsync skips a file whose size and modification time are equal at both ends. So before it runs, the sender lists the files whose inode
 * has changed since the last transfer, and the receiver gives its own files of these names a different time.
 */

interface DoubtOrder {
  readonly channel: Channel;
  readonly signal: AbortSignal;
  /** A guest is changing the files. */
  readonly isLive: boolean;
  /** Undefined: no list is sent. */
  readonly doubtedFromMs: number | undefined;
}

export async function sendDoubtedFiles(
  sidecar: string,
  directory: string,
  { channel, signal, isLive, doubtedFromMs }: DoubtOrder,
): Promise<void> {
  if (doubtedFromMs === undefined) return;
  // Status 1: a directory has vanished.
  const script = `find "$0" -type f -newerct "$1" -printf './%P\\0'${isLive ? ' || [ $? = 1 ]' : ''}`;
  const command = readingOnly(sidecar, directory, ['sh', '-c', script, directory, `@${(doubtedFromMs / 1000).toFixed(3)}`]);
  await sendStream(command, () => channel.output(), { signal });
}

export async function backdateDoubtedFiles(
  sidecar: string,
  directory: string,
  { channel, signal, doubtedFromMs }: DoubtOrder,
): Promise<void> {
  if (doubtedFromMs === undefined) return;
  // Status 123: a path does not lead to a file here, so rsync sends it anyway. Some images give every file the time 0 or 1.
  const script = 'cd "$0" && { xargs --null --no-run-if-empty touch --no-create --no-dereference -m --date=@7 || [ $? = 123 ]; }';
  await receiveStream(writingOnlyIn(sidecar, directory, ['sh', '-c', script, directory]), () => channel.input(), {
    signal,
    label: 'file list',
  });
}
