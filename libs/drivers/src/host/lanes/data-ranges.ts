import type { FileHandle } from './files.js';

const SEEK_DATA = 3;
const SEEK_HOLE = 4;

/** Parts of an open file that were written to. Where nobody can tell, as on block devices, that is everything. */
export async function* dataRanges(file: FileHandle, size: number): AsyncGenerator<{ readonly start: number; readonly end: number }> {
  for (let at = 0; at < size;) {
    const start = await file.seek(at, SEEK_DATA);
    if (start === 'nothing') return;
    if (start === 'unknown') return yield { start: at, end: size };
    const hole = await file.seek(start, SEEK_HOLE);
    const end = typeof hole === 'number' ? hole : size;
    yield { start, end };
    at = end;
  }
}
