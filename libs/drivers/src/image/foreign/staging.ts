import { join } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { openArchive } from '../archive/archive-stream.js';
import { ByteSource } from '../archive/byte-source.js';
import { overBudget } from '../disks/qemu-img.js';
import { type Block, blocksOf, writeSparse } from '../archive/sparse-file.js';

export interface StagingOptions {
  /** An empty directory for intermediate files. The caller removes it. */
  readonly folder: string;
  /** Most bytes that unpacked files may take; undefined: the project has no limit. */
  readonly bytesMax?: number | undefined;
  /** @param share From 0 to 1; it starts at 0 for each step. */
  readonly onProgress?: (step: string, share: number) => void;
  readonly signal?: AbortSignal | undefined;
}

/** With holes. More comes only out of a file that was made to keep the daemon busy. */
const UNPACKED_BYTES_MAX = 16 * 1024 ** 4;

/** The files that one import unpacks on its way, within its limits. */
export class Staging {
  private files = 0;
  private storedBytes = 0;

  constructor(readonly options: StagingOptions) {}

  /** Names from archives never become paths. */
  newPath(): string {
    return join(this.options.folder, `${++this.files}`);
  }

  /** Undefined: the project has no limit. */
  get bytesLeft(): number | undefined {
    const { bytesMax } = this.options;
    return bytesMax === undefined ? undefined : Math.max(0, bytesMax - this.storedBytes);
  }

  /** Counts bytes against the limit. @throws Fault `invalid` past it */
  count(bytes: number): void {
    this.storedBytes += bytes;
    if (this.storedBytes > (this.options.bytesMax ?? Infinity)) throw overBudget();
  }

  /** @returns The new file */
  async save(blocks: AsyncIterable<Block>, onBlock: () => void): Promise<string> {
    const { signal } = this.options;
    const path = this.newPath();
    await writeSparse(path, bounded(blocks), (bytes) => {
      signal?.throwIfAborted();
      this.count(bytes);
      onBlock();
    });
    return path;
  }

  /** Reads a file, decompressed if it is compressed. @param work Calls `report` now and then. */
  async read<T>(file: string, fileBytes: number, work: (chunks: AsyncIterable<Buffer>, report: () => void) => Promise<T>): Promise<T> {
    const archive = await openArchive(file);
    try {
      const result = await work(archive.tar, () => this.options.onProgress?.('Unpacking', archive.packedBytesRead() / fileBytes));
      if (result !== undefined) await archive.finish();
      return result;
    } finally {
      archive.close();
    }
  }

  /** @returns The new file */
  decompress(file: string, fileBytes: number): Promise<string> {
    return this.read(file, fileBytes, (chunks, report) => this.save(blocksOf(new ByteSource(chunks)), report));
  }
}

async function* bounded(blocks: AsyncIterable<Block>): AsyncGenerator<Block> {
  for await (const block of blocks) {
    if (block.at > UNPACKED_BYTES_MAX) throw invalid('The unpacked file is larger than 16TiB');
    yield block;
  }
}
