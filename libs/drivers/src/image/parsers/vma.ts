/** Reads the VMA archives of Proxmox (`vma_spec.txt` of pve-qemu): a header, and extents with the clusters of all disks in any order. */
import { createHash } from 'node:crypto';
import { type Fault, invalid } from '@incus/base/fault.js';
import type { ByteSource } from '../archive/byte-source.js';
import { isZeros } from '../archive/sparse-file.js';

const [FIXED_BYTES, HEADER_BYTES_MAX] = [12_288, 40 * 1024 ** 2];
const [CONFIG_NAMES_AT, CONFIG_DATA_AT, DEVICES_AT, SLOTS] = [2044, 3068, 4096, 256];
const [EXTENT_HEADER_BYTES, CLUSTERS_AT] = [512, 40];
const [BLOCK_BYTES, CLUSTER_BLOCKS, CLUSTER_BYTES] = [4096, 16, 65_536];
const TOTAL_BYTES_MAX = 64 * 1024 ** 4;
/** Saved memory: a stream whose size is only an estimate. */
const SAVED_STATE = 'vmstate';

/** The data of an extent has to stay valid only until the next read. */
export type VmaSource = Pick<ByteSource, 'read' | 'consumed'>;

export interface VmaDevice {
  readonly name: string;
  readonly bytes: number;
}

export interface VmaHeader {
  readonly uuid: Buffer;
  readonly files: ReadonlyMap<string, string>;
  /** By ID. */
  readonly devices: ReadonlyMap<number, VmaDevice>;
}

export interface VmaPiece {
  readonly device: string;
  readonly at: number;
  readonly data: Buffer;
}

const damaged = (what: string): Fault => invalid(`The Proxmox backup (VMA) is damaged: ${what}. Copy it again, or make a new backup`);
const cutShort = (what: string): Fault => invalid(`The Proxmox backup (VMA) is cut short: ${what}. Copy it again, or make a new backup`);

async function exactly(source: VmaSource, bytes: number, what: string): Promise<Buffer> {
  const data = await source.read(bytes);
  if (data.length < bytes) throw cutShort(`it ends within ${what}`);
  return data;
}

/** The sum is computed with zeros in its own place. */
function hasValidSum(header: Buffer, at: number): boolean {
  const hash = createHash('md5').update(header.subarray(0, at)).update(Buffer.alloc(16));
  return hash
    .update(header.subarray(at + 16))
    .digest()
    .equals(header.subarray(at, at + 16));
}

/** @throws Fault `invalid` */
export async function readVmaHeader(source: VmaSource): Promise<VmaHeader> {
  const fixed = await exactly(source, FIXED_BYTES, 'its header');
  if (fixed.toString('latin1', 0, 4) !== 'VMA\0') throw damaged('its signature is wrong');
  if (fixed.readUInt32BE(4) !== 1) throw invalid(`Version ${fixed.readUInt32BE(4)} of Proxmox backups (VMA) is not supported`);
  const [blobsAt, blobBytes, bytes] = [fixed.readUInt32BE(48), fixed.readUInt32BE(52), fixed.readUInt32BE(56)];
  if (bytes > HEADER_BYTES_MAX || blobsAt < FIXED_BYTES || blobsAt + blobBytes > bytes) throw damaged('its header has an invalid size');
  const header = Buffer.concat([fixed, await exactly(source, bytes - FIXED_BYTES, 'its header')]);
  if (!hasValidSum(header, 32)) throw damaged('the MD5 checksum of its header is wrong');
  const blobs = header.subarray(blobsAt, blobsAt + blobBytes);
  const text = (field: number): string => {
    const at = header.readUInt32BE(field) + 2;
    // The length of a blob is the one little-endian number of the format.
    const end = at > blobs.length ? Infinity : at + blobs.readUInt16LE(at - 2);
    if (end > blobs.length) throw damaged('its header points beyond its end');
    return blobs.toString('utf8', at, end).split('\0', 1)[0] ?? '';
  };
  const [files, devices] = [new Map<string, string>(), new Map<number, VmaDevice>()];
  for (let slot = 0; slot < SLOTS; slot++) {
    const [name, device] = [CONFIG_NAMES_AT + 4 * slot, DEVICES_AT + 32 * slot];
    if (header.readUInt32BE(name) !== 0) files.set(text(name), text(CONFIG_DATA_AT + 4 * slot));
    if (slot > 0 && header.readUInt32BE(device) !== 0)
      devices.set(slot, { name: text(device), bytes: Number(header.readBigUInt64BE(device + 8)) });
  }
  const all = [...devices.values()];
  if (all.some((device) => device.bytes === 0)) throw damaged('a disk has no size');
  if (new Set(all.map(({ name }) => name)).size < all.length) throw damaged('two disks have the same name');
  if (all.reduce((sum, device) => sum + device.bytes, 0) > TOTAL_BYTES_MAX) throw invalid('The disks of the backup are larger than 64TiB');
  return { uuid: Buffer.from(header.subarray(8, 24)), files, devices };
}

/** The archive has no end mark. It is whole when each cluster of each disk has come once. */
class Clusters {
  private readonly seen: Uint8Array;
  private readonly count: number;
  missing: number;

  constructor(readonly device: VmaDevice) {
    this.count = this.missing = Math.ceil(device.bytes / CLUSTER_BYTES);
    this.seen = new Uint8Array(Math.ceil(this.count / 8));
  }

  add(cluster: number): void {
    const [byte, bit] = [this.seen[cluster >>> 3] ?? 0, 1 << (cluster & 7)];
    if (cluster >= this.count) throw damaged(`it has data beyond the end of ${JSON.stringify(this.device.name)}`);
    if ((byte & bit) !== 0) throw damaged(`it has a cluster of ${JSON.stringify(this.device.name)} twice`);
    this.seen[cluster >>> 3] = byte | bit;
    this.missing--;
  }
}

/** The data that is not zeros, an extent at a time. @throws Fault `invalid`, also after the last piece */
export async function* readVmaExtents(source: VmaSource, { uuid, devices }: VmaHeader): AsyncGenerator<VmaPiece[]> {
  const disks = new Map([...devices].map(([id, device]) => [id, new Clusters(device)]));
  for (let head = await source.read(EXTENT_HEADER_BYTES); head.length > 0; head = await source.read(EXTENT_HEADER_BYTES)) {
    const extent = `the extent at byte ${source.consumed - head.length}`;
    if (head.length < EXTENT_HEADER_BYTES) throw cutShort(`it ends within ${extent}`);
    if (head.toString('latin1', 0, 4) !== 'VMAE' || !hasValidSum(head, 24)) throw damaged(`the MD5 checksum of ${extent} is wrong`);
    if (!head.subarray(8, 24).equals(uuid)) throw damaged(`${extent} belongs to a different backup`);
    const { runs, bytes } = runsOf(head, disks);
    if (bytes !== head.readUInt16BE(6) * BLOCK_BYTES) throw damaged(`${extent} has a wrong number of blocks`);
    yield piecesOf(runs, await exactly(source, bytes, extent));
  }
  for (const { device, missing } of disks.values())
    if (missing > 0 && device.name !== SAVED_STATE) throw cutShort(`${missing} clusters of ${JSON.stringify(device.name)} are missing`);
}

/** Consecutive blocks of one cluster, at `start` in the data of their extent. */
interface Run {
  readonly device: string;
  readonly at: number;
  readonly start: number;
  bytes: number;
}

function runsOf(head: Buffer, disks: ReadonlyMap<number, Clusters>): { runs: Run[]; bytes: number } {
  const runs: Run[] = [];
  let start = 0;
  for (let entry = CLUSTERS_AT; entry < EXTENT_HEADER_BYTES; entry += 8) {
    const [mask, id, cluster] = [head.readUInt16BE(entry), head.readUInt8(entry + 3), head.readUInt32BE(entry + 4)];
    if (id === 0) continue;
    const disk = disks.get(id);
    if (disk === undefined) throw damaged('it has data of an unknown disk');
    const { name, bytes: diskBytes } = disk.device;
    if (name !== SAVED_STATE) disk.add(cluster);
    for (let block = 0, run: Run | undefined; block < CLUSTER_BLOCKS; block++) {
      if ((mask & (1 << block)) === 0) {
        run = undefined;
        continue;
      }
      const at = cluster * CLUSTER_BYTES + block * BLOCK_BYTES;
      if (run === undefined) runs.push((run = { device: name, at, start, bytes: 0 }));
      // The last cluster is padded.
      run.bytes += Math.max(0, Math.min(BLOCK_BYTES, diskBytes - at));
      start += BLOCK_BYTES;
    }
  }
  return { runs, bytes: start };
}

/** Joins runs that follow each other, so that they take one write. */
function piecesOf(runs: readonly Run[], data: Buffer): VmaPiece[] {
  const joined: Run[] = [];
  for (const run of runs.filter(({ start, bytes }) => !isZeros(data.subarray(start, start + bytes)))) {
    const last = joined.at(-1);
    if (last?.device === run.device && last.at + last.bytes === run.at && last.start + last.bytes === run.start) last.bytes += run.bytes;
    else joined.push(run);
  }
  return joined.map(({ device, at, start, bytes }) => ({ device, at, data: data.subarray(start, start + bytes) }));
}
