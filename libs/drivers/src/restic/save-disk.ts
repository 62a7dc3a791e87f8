import { join } from 'node:path';
import { setImmediate as breathe } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import { DISK_FILE } from '../disk/disk-file.js';
import type { DiskView } from '../disk/disk-view.js';
import { rm } from '../host/lanes/files.js';
import { BLOCK_BYTES_MAX, type BlockList } from './block-list.js';
import { eachLine, type Restic } from './restic.js';
import type { SavedSnapshot, SaveOrder } from './save-files.js';
import { type ServedBlob, type ServedPack, ServedRepository, SERVED_URL, sha256 } from './served-repository.js';
import { blobOf, servedTree, type TreeEntry } from './served-tree.js';
import { INDEX_NAME, VOLUME_NAME } from './volume-stage.js';

export interface DiskOrder extends SaveOrder {
  readonly view: DiskView;
  /** RFC 3339. */
  readonly time: string;
  /** Of the view. */
  readonly blocks: BlockList;
  /** Of an earlier view. The repository probably has its blocks; those that it lacks are read too. */
  readonly earlier: BlockList | undefined;
  readonly sideFiles: readonly TreeEntry[];
}

/** A block has changed that was not among the changed ones. */
export class StaleBlockList extends Fault {
  constructor(at: number) {
    super('internal', `The disk has changed at byte ${at} without a record of it`);
  }
}

const PACK_BYTES = 16 * 1024 ** 2;
/** restic restores a file with holes only if it has the blob of this many zeros. */
const HOLE_BYTES = 512 * 1024;

/** Stores a disk as the file `volume/root.img` of one snapshot. @throws Fault, {@link StaleBlockList} */
export async function saveDisk(restic: Restic, order: DiskOrder): Promise<SavedSnapshot> {
  const { blocks, labels, time } = order;
  const zeros = new Map<number, ServedBlob>();
  const own = { mode: 0o600, uid: 0, gid: 0, mtime: time };
  const disk = { ...own, name: DISK_FILE, type: 'listed', size: blocks.bytes, blobIds: () => blobIdsOf(blocks, zeros) } as const;
  const tree = await servedTree([
    { ...own, name: INDEX_NAME, type: 'file', content: Buffer.from(order.index) },
    { ...own, mode: 0o700, name: VOLUME_NAME, type: 'dir', entries: [...order.sideFiles, disk] },
  ]);
  const { packs, added } = await blockPacks(order);
  const small = (type: ServedPack['type'], blobs: Iterable<ServedBlob>) => [...blobs].map((blob) => ({ type, blobs: () => [blob] }));
  const summary = { total_bytes_processed: blocks.bytes, data_added: added, data_added_packed: added };
  const source = await ServedRepository.of([...small('tree', tree.trees), ...small('data', [...tree.data, ...zeros.values()]), ...packs], {
    ...{ time, tree: tree.root, paths: [`/${INDEX_NAME}`, `/${VOLUME_NAME}`] },
    ...{ hostname: labels.host, username: 'root', tags: [...labels.tags, ...restic.tags], summary },
  });
  return { id: await copyFrom(restic, source, order), size: blocks.bytes, added };
}

async function copyFrom(restic: Restic, source: ServedRepository, order: DiskOrder): Promise<string> {
  const failed = new AbortController();
  let id: string | undefined;
  try {
    await restic.run(['copy', `--from-repo=${SERVED_URL}`], {
      ...order,
      signal: AbortSignal.any([order.signal, failed.signal]),
      env: { RESTIC_FROM_PASSWORD: source.password },
      limits: 'upload',
      prepare: async (folder) => ({ unixSockets: true, end: await source.listen(folder, (error) => failed.abort(error)) }),
      output: eachLine((line) => void (id ??= /^snapshot ([0-9a-f]{8,}) saved/.exec(line)?.[1])),
    });
  } catch (error) {
    // The snapshot is written last, so it is whole.
    if (id === undefined) throw error;
  } finally {
    await rm(join(restic.host.cache, source.id), { recursive: true, force: true });
  }
  if (id === undefined) throw new Fault('internal', `${restic.shown}: restic reported no snapshot`);
  return id;
}

/** New blocks have packs of their own, so that restic reads no others between them. */
async function blockPacks({ blocks, earlier, view, onProgress }: DiskOrder): Promise<{ packs: ServedPack[]; added: number }> {
  const sorted = new Uint32Array(blocks.count);
  let [newEnd, oldStart, added, sent] = [0, sorted.length, 0, 0];
  for (const block of blocks.distinct()) {
    if (blocks.isSame(block, earlier)) sorted[--oldStart] = block;
    else {
      sorted[newEnd++] = block;
      added += blocks.length(block);
    }
    if (block % 16_384 === 0) await breathe();
  }
  const blobAt = (block: number, isOld: boolean): ServedBlob => ({
    id: blocks.id(block),
    length: blocks.length(block),
    async *content() {
      const at = block * blocks.blockBytes;
      const content = await view.read(at, this.length);
      if (isOld && sha256(content) !== this.id) throw new StaleBlockList(at);
      onProgress((sent += content.length), Math.max(sent, added));
      yield content;
    },
  });
  const perPack = PACK_BYTES / blocks.blockBytes;
  const packsOf = (numbers: Uint32Array, isOld: boolean): ServedPack[] =>
    Array.from({ length: Math.ceil(numbers.length / perPack) }, (_, index) => ({
      type: 'data',
      blobs: () => Array.from(numbers.subarray(index * perPack, (index + 1) * perPack), (block) => blobAt(block, isOld)),
    }));
  return { packs: [...packsOf(sorted.subarray(0, newEnd), false), ...packsOf(sorted.subarray(oldStart).reverse(), true)], added };
}

/** The content of the disk's file. @param zeros Collects the blobs of zeros, by their length. */
function* blobIdsOf(blocks: BlockList, zeros: Map<number, ServedBlob>): Generator<string> {
  const zeroId = (length: number): string => {
    const known = zeros.get(length) ?? { id: blobOf(Buffer.alloc(length)).id, length, content: () => [Buffer.alloc(length)] };
    zeros.set(length, known);
    return known.id;
  };
  function* hole(bytes: number): Generator<string> {
    for (let left = bytes, size = HOLE_BYTES; left > 0; left -= size) {
      size = Math.min(left, left < bytes && left >= BLOCK_BYTES_MAX ? BLOCK_BYTES_MAX : HOLE_BYTES);
      yield zeroId(size);
    }
  }
  let zeroBytes = 0;
  for (let block = 0; block < blocks.count; block++) {
    if (blocks.isZero(block)) zeroBytes += blocks.length(block);
    else {
      if (zeroBytes > 0) yield* hole(zeroBytes);
      zeroBytes = 0;
      yield blocks.id(block);
    }
  }
  yield* hole(zeroBytes);
}
