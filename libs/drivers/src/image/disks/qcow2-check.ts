/**
 * Checks a qcow2 file without QEMU, which reads zeros beyond the end of a file and reports no error. The format is in
 * docs/interop/qcow2 of QEMU.
 */
import { inflateRawSync } from 'node:zlib';
import { invalid } from '@incus/base/fault.js';
import { type FileHandle, open } from '../../host/lanes/files.js';
import { cutShort, damagedDisk, needsOtherFile } from './disk-faults.js';
import { hasAt, SECTOR_BYTES } from './disk-format.js';
import type { DiskSource } from './qemu-img.js';

/** Length of the header of version 3 up to the features. */
const HEADER_BYTES = 80;
/** Incompatible features. */
const [CORRUPT, EXTERNAL_DATA, NOT_DEFLATE, EXTENDED_L2] = [2, 4, 8, 16];
/** QEMU's own limit. */
const L1_BYTES_MAX = 32 * 1024 * 1024;
const OFFSET_MASK = 0x00fffffffffffe00n;
const [COMPRESSED, READS_AS_ZEROS] = [1n << 62n, 1n];
const SUBCLUSTERS = 32;

type Source = Pick<DiskSource, 'file' | 'range'>;

/** The file must name no other, and hold every table and cluster of the disk. @returns The disk's size in bytes @throws Fault `invalid` */
export const checkQcow2 = (source: Source, signal?: AbortSignal): Promise<number> => withFile(source, (file) => file.check(signal));

async function withFile(source: Source, work: (file: Qcow2File) => Promise<number>): Promise<number> {
  const handle = await open(source.file, 'r');
  try {
    return await work(new Qcow2File(handle, source.range?.offset ?? 0, source.range?.length ?? (await handle.stat()).size));
  } finally {
    await handle.close();
  }
}

interface Header {
  readonly diskBytes: number;
  readonly clusterBits: number;
  readonly l1Offset: number;
  readonly l1Bytes: number;
  readonly features: number;
}

class Qcow2File {
  private inflated = 0;

  constructor(
    private readonly handle: FileHandle,
    private readonly start: number,
    private readonly bytes: number,
  ) {}

  async header(): Promise<Header> {
    const header = await this.read(0, Math.min(HEADER_BYTES, this.bytes));
    if (!hasAt(header, 0, 'QFI\xfb')) throw invalid('The disk of the image is not in qcow2 format');
    this.require(HEADER_BYTES);
    const features = header.readUInt32BE(4) >= 3 ? header.readUInt32BE(76) : 0;
    if (header.readBigUInt64BE(8) !== 0n || (features & EXTERNAL_DATA) !== 0) throw needsOtherFile();
    if (header.readUInt32BE(32) !== 0) throw invalid('The qcow2 file is encrypted. Decrypt it with "qemu-img convert" first');
    if ((features & CORRUPT) !== 0) throw damagedDisk('QEMU has marked it as corrupt. Repair it with "qemu-img check -r all"');
    return {
      diskBytes: Number(header.readBigUInt64BE(24)),
      clusterBits: header.readUInt32BE(20),
      l1Bytes: header.readUInt32BE(36) * 8,
      l1Offset: Number(header.readBigUInt64BE(40)),
      features,
    };
  }

  async check(signal: AbortSignal | undefined): Promise<number> {
    const header = await this.header();
    const { clusterBits, l1Offset, l1Bytes, diskBytes } = header;
    if (clusterBits < 9 || clusterBits > 21 || l1Bytes > L1_BYTES_MAX || !Number.isSafeInteger(diskBytes))
      throw damagedDisk('its qcow2 header is invalid');
    const clusterBytes = 2 ** clusterBits;
    const entryBytes = (header.features & EXTENDED_L2) === 0 ? 8 : 16;
    const l1 = await this.read(l1Offset, l1Bytes);
    let tablesLeft = this.bytes / clusterBytes;
    for (let index = 0; index < l1Bytes / 8; index++) {
      const l2Offset = Number(l1.readBigUInt64BE(index * 8) & OFFSET_MASK);
      if (l2Offset === 0) continue;
      signal?.throwIfAborted();
      const l2 = await this.read(l2Offset, clusterBytes);
      if (--tablesLeft < 0) throw damagedDisk('it has more qcow2 tables than fit into it');
      for (let at = 0; at < clusterBytes; at += entryBytes) {
        const entry = l2.readBigUInt64BE(at);
        const diskLeft = diskBytes - ((index * clusterBytes + at) / entryBytes) * clusterBytes;
        if (entry === 0n || diskLeft <= 0) continue;
        if ((entry & COMPRESSED) !== 0n) {
          const unsure = this.requireCompressed(entry, header);
          if (unsure !== undefined) await this.requireInflates(unsure, clusterBytes);
          continue;
        }
        const subclusters = entryBytes === 8 ? SUBCLUSTERS : SUBCLUSTERS - Math.clz32(l2.readUInt32BE(at + 12));
        const used = (entry & READS_AS_ZEROS) === 0n ? (subclusters * clusterBytes) / SUBCLUSTERS : 0;
        if (used > 0) this.require(Number(entry & OFFSET_MASK) + Math.min(used, diskLeft));
      }
    }
    return diskBytes;
  }

  /** The table counts sectors, and old versions of QEMU end the file inside the last one. @returns The cluster's offset in that case */
  private requireCompressed(entry: bigint, { clusterBits, features }: Header): number | undefined {
    const offsetBits = 62 - (clusterBits - 8);
    const offset = Number(BigInt.asUintN(offsetBits, entry));
    const sectors = 1 + Number(BigInt.asUintN(clusterBits - 8, entry >> BigInt(offsetBits)));
    const end = offset - (offset % SECTOR_BYTES) + sectors * SECTOR_BYTES;
    if (end - this.bytes >= SECTOR_BYTES || offset >= this.bytes || (features & NOT_DEFLATE) !== 0) this.require(end);
    return end > this.bytes ? offset : undefined;
  }

  private async requireInflates(offset: number, clusterBytes: number): Promise<void> {
    // Several small clusters can share the last sector, but not more than it has bytes.
    if (++this.inflated > SECTOR_BYTES) throw damagedDisk('its qcow2 clusters overlap');
    const packed = await this.read(offset, this.bytes - offset);
    try {
      inflateRawSync(packed, { maxOutputLength: clusterBytes });
    } catch {
      throw cutShort('its last compressed cluster is incomplete');
    }
  }

  private require(end: number): void {
    if (end > this.bytes) throw cutShort(`it has ${this.bytes} bytes, but its qcow2 tables need at least ${end}`);
  }

  private async read(offset: number, length: number): Promise<Buffer> {
    this.require(offset + length);
    return (await this.handle.read(Buffer.alloc(length), 0, length, this.start + offset)).buffer;
  }
}
