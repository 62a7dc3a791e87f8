import { z } from 'zod';
import { Fault } from '@incus/base/fault.js';
import { statfs } from '../host/lanes/files.js';
import { eachLine, type Restic, type ResticRun } from './restic.js';
import { jsonOf, LongPaths, ResticFault } from './restic-complaints.js';
import { type SnapshotLabels, type SnapshotSizes, SummarySchema } from './restic-snapshots.js';
import { INDEX_NAME, staged, stageOf, VOLUME_NAME } from './volume-stage.js';

export interface SaveOrder extends Pick<ResticRun, 'signal' | 'onLocked' | 'lockPatienceMs'> {
  readonly labels: SnapshotLabels;
  /** The content of `index.yaml`. */
  readonly index: string;
  readonly onProgress: (doneBytes: number, totalBytes: number) => void;
}

export interface SavedSnapshot extends SnapshotSizes {
  /** At least its first 8 digits. */
  readonly id: string;
  /** Names the files that it lacks. */
  readonly omission?: string;
}

export interface FilesOrder extends SaveOrder {
  readonly directory: string;
  /** Reads all files, as it does without a parent. */
  readonly full: boolean;
  /** The snapshot from which files with the same size, times and inode are taken. @throws MissingParent */
  readonly parent?: string | undefined;
  /** `changing`: files may vanish while they are read. `frozen`: a guest waits for the end, so the bandwidth has no limit. */
  readonly source: 'still' | 'changing' | 'frozen';
}

export class MissingParent extends Fault {
  constructor() {
    super('conflict', 'The previous backup has been removed');
  }
}

/** restic has stored a snapshot before it could be stopped. */
export class IncompleteSnapshot extends Fault {
  constructor(
    readonly id: string,
    message: string,
  ) {
    super('internal', message);
  }
}

const ZFS_MAGIC = 0x2fc12fc1;

export const StatusSchema = z.object({
  message_type: z.literal('status'),
  bytes_done: z.number().default(0),
  total_bytes: z.number().default(0),
});
export const SavedSchema = SummarySchema.extend({ message_type: z.literal('summary'), snapshot_id: z.string().min(8) });

/** Stores a directory as one snapshot. @throws Fault, also when a file cannot be read; {@link IncompleteSnapshot} */
export async function saveFiles(restic: Restic, order: FilesOrder): Promise<SavedSnapshot> {
  const { labels, source, parent } = order;
  const isZfs = (await statfs(order.directory)).type === ZFS_MAGIC;
  const args = [
    ...['backup', '--json', `--host=${labels.host}`, `--tag=${[...labels.tags, ...restic.tags].join(',')}`],
    order.full || parent === undefined ? '--force' : `--parent=${parent}`,
    ...(isZfs ? [`--exclude=${stageOf(restic)}/${VOLUME_NAME}/.zfs`] : []),
    ...[INDEX_NAME, VOLUME_NAME],
  ];
  const seen: { saved?: SavedSnapshot; unread?: string } = {};
  const longPaths = new LongPaths();
  const output = eachLine((line) => {
    const message = jsonOf(line);
    const status = StatusSchema.safeParse(message).data;
    if (status !== undefined) order.onProgress(status.bytes_done, status.total_bytes);
    const summary = SavedSchema.safeParse(message).data;
    if (summary !== undefined)
      seen.saved = { id: summary.snapshot_id, size: summary.total_bytes_processed, added: summary.data_added_packed };
  });
  // restic would carry on, and store a snapshot without the file.
  const onComplaint = (text: string, isOfFile: boolean): void => {
    if (parent !== undefined && /failed to (load|find) snapshot|no matching ID found/.test(text)) throw new MissingParent();
    if (isOfFile && longPaths.note(text)) return;
    const isLoss = isOfFile ? !IS_READ_AGAIN.test(text) : text.includes('can not obtain extended attribute');
    if (!isLoss || (source === 'changing' && (!isOfFile || HAS_CHANGED.test(text)))) return;
    seen.unread ??= `A file cannot be read: ${text.replaceAll(`${stageOf(restic)}/`, '')}`;
    throw new Fault('internal', seen.unread);
  };
  const prepare = staged(restic, order.directory, 'ro', order.index);
  try {
    await restic.run(args, { ...order, output, onComplaint, prepare, ...(source === 'frozen' ? {} : { limits: 'upload' }) });
  } catch (error) {
    if (seen.saved === undefined) throw error;
    if (seen.unread !== undefined) throw new IncompleteSnapshot(seen.saved.id, seen.unread);
    // The snapshot is whole: files have vanished or were read again, only the lock remains, or a cancel came too late.
    if (!(error instanceof ResticFault) && error !== order.signal.reason) throw error;
  }
  if (seen.saved === undefined) throw new Fault('internal', `${restic.shown}: restic reported no snapshot`);
  return { ...seen.saved, omission: longPaths.text };
}

/** Errors for a name that is gone, or is something else than a moment ago. */
const HAS_CHANGED = /no such file or directory|not a directory|too many levels of symbolic links|changed type/;
/** Errors for data of the parent that the repository lacks. */
const IS_READ_AGAIN = /storing the file again|the repository could be damaged/;
