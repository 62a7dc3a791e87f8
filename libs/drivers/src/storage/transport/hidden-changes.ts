import { conflict } from '@incus/base/fault.js';
import { run, TRANSFER } from '../../host/programs/process.js';
import { readingOnly } from './enclosure.js';

/** rsync's item for a file whose checksum differs, while its size and time do not. */
const HIDDEN_CHANGE = /^>fc\.\.\S* (.*)$/m;

/**
 * A receiver without checksums skips a file whose size and time are those of the state that it got before. Its sender cannot prevent that.
 * @param earlier The directory of the snapshot that was sent before `later`.
 * @throws Fault `conflict`
 */
export async function refuseHiddenChanges(sidecar: string, earlier: string, later: string, signal: AbortSignal): Promise<void> {
  const compare = ['rsync', '--dry-run', '--recursive', '--times', '--checksum', '--existing', '--itemize-changes'] as const;
  // A file that vanishes or cannot be read is for the transfer to report.
  const { stdout } = await run(readingOnly(sidecar, later, [...compare, `${later}/`, `${earlier}/`]), { ...TRANSFER, signal });
  const file = HIDDEN_CHANGE.exec(stdout)?.[1];
  if (file === undefined) return;
  throw conflict(
    `File "${file}" has changed since a snapshot but kept its size and time, so the target server would keep its old content. ` +
      'Copy without snapshots, or use an export',
  );
}
