import { randomUUID } from 'node:crypto';
import { ifPresent } from '../../host/files/if-present.js';
import { bytesOfDisk } from '../disk-file.js';
import type { ByteRange } from '../disk-view.js';
import { BlockSet } from './block-set.js';
import { identityOf, isUntouched, takeProof } from './disk-proof.js';
import { type ChangeRecord, type Mark, RecordFiles } from './record-files.js';

/** Sets a new mark on a disk, and asks for the changes since an earlier one. */
export interface MarkOrder {
  /** Names the disk's record. It is used as a file name. */
  readonly key: string;
  readonly reader: string;
  readonly mark: string;
  readonly since: string | undefined;
}

export interface MarkChange {
  /** Undefined: the changes are not known. */
  readonly since: Mark | undefined;
  /** Of all readers. */
  readonly marks: readonly Mark[];
}

/**
 * Knows which blocks of a disk have changed since a mark, across the runs of its VM (decision 42). A record is in one of two states:
 *
 * 1. At rest: it lists all changes, as long as its proof matches the disk.
 * 2. In use: a mark is valid only while its bitmap exists in the VM's QEMU. A crash therefore invalidates it.
 */
export class ChangeRecords {
  private readonly files: RecordFiles;
  private loaded: Promise<Map<string, ChangeRecord>> | undefined;
  private readonly locks = new Map<string, Promise<unknown>>();

  /** @param onProblem Gets failures that only cost a full read of a disk. */
  constructor(
    directory: string,
    readonly onProblem: (error: unknown) => void,
  ) {
    this.files = new RecordFiles(directory);
  }

  async keys(): Promise<string[]> {
    return [...(await this.records()).keys()];
  }

  /** For a disk that nothing writes to. @returns The mark of `since`, whose `carried` has all changes. */
  markAtRest(order: MarkOrder, path: string): Promise<Mark | undefined> {
    return this.withLock(order.key, async (found) => {
      const record = found !== undefined && (await isUntouched(path, found.proof)) ? found : undefined;
      const proof = record?.proof ?? (await takeProof(path));
      const { since, marks } = advance(record?.marks ?? [], order);
      await this.store(order.key, proof === undefined ? undefined : { ...(await describe(path)), proof, marks });
      return since;
    });
  }

  /**
   * For a disk of a running VM. The caller creates the bitmaps that are missing, at the instant of the mark.
   * @param disk As QEMU has it.
   */
  markInUse(order: MarkOrder, disk: { path: string; bytes: number; bitmaps: readonly string[] }): Promise<MarkChange> {
    return this.withLock(order.key, async (record) => {
      const { path, bytes, bitmaps } = disk;
      const identity = await identityOf(path);
      const isValid = record?.identity === identity && record.bytes === bytes && record.proof === undefined;
      const change = advance(isValid ? record.marks.filter(({ bitmap }) => bitmaps.includes(bitmap)) : [], order);
      await this.store(order.key, { path, identity, bytes, marks: change.marks });
      return change;
    });
  }

  /** Before a VM can write to the disk. @returns The bitmaps that must record all its writes. */
  async handOver(path: string): Promise<readonly string[]> {
    const bitmaps: string[] = [];
    for (const key of await this.keysOf(path))
      await this.withLock(key, async (record) => {
        if (record === undefined || !(await isUntouched(path, record.proof))) return this.store(key, undefined);
        await this.store(key, { ...record, path, proof: undefined });
        bitmaps.push(...record.marks.map(({ bitmap }) => bitmap));
      });
    return bitmaps;
  }

  /**
   * When a VM has stopped writing to a disk.
   * @param bitmaps Those that QEMU has for the disk.
   */
  async takeBack(bitmaps: readonly string[], read: (bitmap: string) => AsyncIterable<ByteRange>): Promise<void> {
    const isPresent = ({ bitmap }: Mark): boolean => bitmaps.includes(bitmap);
    const keys = [...(await this.records())].flatMap(([key, { marks }]) => (marks.some(isPresent) ? [key] : []));
    for (const key of keys)
      await this.withLock(key, async (record) => {
        if (record === undefined || record.proof !== undefined) return;
        // The proof comes first: a write that the bitmaps miss then invalidates it.
        const proof = await ifPresent(takeProof(record.path));
        const now = proof === undefined ? undefined : await describe(record.path);
        if (now?.identity !== record.identity || now.bytes !== record.bytes) return this.store(key, undefined);
        const marks: Mark[] = [];
        for (const mark of record.marks.filter(isPresent)) {
          const changed = await BlockSet.unpack(record.bytes, mark.carried);
          for await (const range of read(mark.bitmap)) changed.add(range);
          marks.push({ ...mark, carried: await changed.pack() });
        }
        await this.store(key, { ...record, proof, marks });
      });
  }

  /** Before writes that no bitmap records. */
  async invalidate(path: string): Promise<void> {
    for (const key of await this.keysOf(path)) await this.remove(key);
  }

  remove(key: string): Promise<void> {
    return this.withLock(key, () => this.store(key, undefined));
  }

  /** @returns The bitmaps that are no longer needed. */
  forget(key: string, reader: string): Promise<readonly string[]> {
    return this.withLock(key, async (record) => {
      if (record === undefined) return [];
      await this.store(key, { ...record, marks: record.marks.filter((mark) => mark.reader !== reader) });
      return record.marks.flatMap((mark) => (mark.reader === reader ? [mark.bitmap] : []));
    });
  }

  private async keysOf(path: string): Promise<string[]> {
    const records = await this.records();
    const identity = records.size === 0 ? undefined : await ifPresent(identityOf(path));
    return [...records].flatMap(([key, record]) => (record.identity === identity ? [key] : []));
  }

  /** A record that cannot be written is removed, so that a full disk does not keep a VM from starting. */
  private async store(key: string, record: ChangeRecord | undefined): Promise<void> {
    const records = await this.records();
    if (record !== undefined && record.marks.length > 0) {
      try {
        await this.files.write(key, record);
        return void records.set(key, record);
      } catch (error) {
        this.onProblem(error);
      }
    }
    if (records.delete(key)) await this.files.remove(key);
  }

  private records(): Promise<Map<string, ChangeRecord>> {
    this.loaded ??= this.files.load().catch((error: unknown) => {
      this.loaded = undefined;
      throw error;
    });
    return this.loaded;
  }

  private async withLock<T>(key: string, work: (record: ChangeRecord | undefined) => Promise<T>): Promise<T> {
    const queued = (this.locks.get(key) ?? Promise.resolve()).then(async () => work((await this.records()).get(key)));
    const settled = queued.catch(() => undefined);
    this.locks.set(key, settled);
    return queued.finally(() => this.locks.get(key) === settled && this.locks.delete(key));
  }
}

const describe = async (path: string): Promise<Pick<ChangeRecord, 'path' | 'identity' | 'bytes'>> => ({
  path,
  identity: await identityOf(path),
  bytes: await bytesOfDisk(path),
});

/** A reader keeps two marks: the one that it has, and the new one. A name that is used again keeps its earlier instant. */
function advance(marks: readonly Mark[], { reader, mark, since }: MarkOrder): MarkChange {
  const kept = marks.filter((one) => one.reader !== reader || one.name === since || one.name === mark);
  const own = (name: string | undefined): Mark | undefined => kept.find((one) => one.reader === reader && one.name === name);
  return { since: own(since), marks: own(mark) === undefined ? [...kept, { reader, name: mark, bitmap: randomUUID() }] : kept };
}
