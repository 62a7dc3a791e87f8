import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { constants, type FileHandle, open } from '@incus/drivers/host/lanes/files.js';
import { decodeRow, encodeRow, mergeRows, type Ring, RINGS, type Row, ROW_BYTES, rowIndexOf, rowsOf, type Sample } from './round-robin.js';

/** Adds samples to the averages in all rings, in place and without a sync. Creates the file. */
export async function writeSamples(path: string, samples: readonly Sample[]): Promise<void> {
  const file = await open(path, constants.O_RDWR | constants.O_CREAT, 0o600);
  try {
    for (const ring of Object.values(RINGS)) for (const run of runsOf(ring, rowsOf(ring, samples))) await mergeRun(file, ring, run);
  } finally {
    await file.close();
  }
}

/** The rows of a whole ring, from the step `first` on. A missing file has none. */
export async function readRows(path: string, ring: Ring, first: number): Promise<(Row | undefined)[]> {
  const bytes = Buffer.alloc(ring.rows * ROW_BYTES);
  const file = await ifPresent(open(path, 'r'));
  try {
    await file?.read(bytes, 0, bytes.length, ring.firstRow * ROW_BYTES);
  } finally {
    await file?.close();
  }
  return Array.from({ length: ring.rows }, (_, index) => decodeRow(bytes, rowIndexOf(ring, first + index) * ROW_BYTES, first + index));
}

/** Rows that lie side by side in the file. */
interface Run {
  readonly firstStep: number;
  readonly rows: Row[];
}

function runsOf(ring: Ring, rows: ReadonlyMap<number, Row>): Run[] {
  const runs: Run[] = [];
  for (const [step, row] of rows) {
    const last = runs.at(-1);
    if (last !== undefined && step === last.firstStep + last.rows.length && rowIndexOf(ring, step) > 0) last.rows.push(row);
    else runs.push({ firstStep: step, rows: [row] });
  }
  return runs;
}

async function mergeRun(file: FileHandle, ring: Ring, { firstStep, rows }: Run): Promise<void> {
  const bytes = Buffer.alloc(rows.length * ROW_BYTES);
  const position = (ring.firstRow + rowIndexOf(ring, firstStep)) * ROW_BYTES;
  await file.read(bytes, 0, bytes.length, position);
  for (const [index, row] of rows.entries()) {
    const [at, step] = [index * ROW_BYTES, firstStep + index];
    encodeRow(bytes, at, step, mergeRows(decodeRow(bytes, at, step), row));
  }
  // A write that fills the disk is short, and only the next one fails.
  for (let done = 0; done < bytes.length;) done += (await file.write(bytes, done, bytes.length - done, position + done)).bytesWritten;
}
