import { setImmediate as turn } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import { dataRanges } from '../host/lanes/data-ranges.js';
import { open } from '../host/lanes/files.js';
import { BlockSet } from './changes/block-set.js';
import type { Mark } from './changes/record-files.js';
import { bytesOfDisk } from './disk-file.js';
import type { ByteRange, DiskView } from './disk-view.js';

/** Holes are found by blocking calls, so other work gets its turn after this many. */
const RANGES_AT_ONCE = 256;

/**
 * Reads a file or block device that nothing writes to.
 * @param since From `ChangeRecords.markAtRest`.
 */
export async function openFileView(path: string, since?: Mark): Promise<DiskView & { close(): Promise<void> }> {
  const bytes = await bytesOfDisk(path);
  const changed = since === undefined ? undefined : await BlockSet.unpack(bytes, since.carried);
  const file = await open(path, 'r');
  let isClosed = false;
  const requireOpen = (): void => {
    if (isClosed) throw new Fault('internal', 'The disk was read after it was closed');
  };
  return {
    bytes,
    changed: changed === undefined ? undefined : () => changed.ranges(),
    async *data(): AsyncGenerator<ByteRange> {
      let count = 0;
      requireOpen();
      for await (const range of dataRanges(file, bytes)) {
        yield range;
        if (++count % RANGES_AT_ONCE === 0) await turn();
        requireOpen();
      }
    },
    async read(at, length, into = Buffer.allocUnsafe(length)) {
      const buffer = into.subarray(0, length);
      for (let filled = 0; filled < length;) {
        const { bytesRead } = await file.read(buffer, filled, length - filled, at + filled);
        if (bytesRead === 0) throw new Fault('internal', `The disk ends at byte ${at + filled}, but had ${bytes} bytes`);
        filled += bytesRead;
      }
      return buffer;
    },
    close() {
      isClosed = true;
      return file.close();
    },
  };
}
