/** Makes a split VM image, as every Incus server knows it, of a foreign disk. */
import { join } from 'node:path';
import { architectureName, architectureOfNode } from '@incus/api/values/architecture.js';
import { invalid } from '@incus/base/fault.js';
import type { CheckedDisk } from '../disks/disk-check.js';
import { readDiskHead, writeQcow2 } from '../disks/disk-image.js';
import { hashOf, imageMetadataYaml } from '../packing/image-pack.js';
import type { ReceivedImage } from '../packing/image-upload.js';
import { partitionTableOf } from '../disks/partition-table.js';
import { encodeEntry, endOfArchive, padding } from '../archive/tar-format.js';
import { type ForeignFile, type ForeignMachine, openForeign, probeForeign } from './foreign-file.js';
import { appendDisk, DISK_LIST, type ListedDisk } from './further-disks.js';
import { notesOf, propertiesOf } from './image-properties.js';
import { Staging, type StagingOptions } from './staging.js';
import { countWritten } from '../archive/disk-room.js';
import { mkdir, open, stat, writeFile } from '../../host/lanes/files.js';

export interface ForeignOptions extends Omit<StagingOptions, 'folder'> {
  /** The user's name for the file. It matters only for a raw disk that has no signature. */
  readonly filename: string;
  /** Empty: that of this server. */
  readonly architecture: string;
}

export interface ConvertedImage {
  /** Its files are in the directory of the received image. */
  readonly image: ReceivedImage;
  /** For the user. */
  readonly notes: readonly string[];
}

/** In `metadata.yaml`, which has to have a date. With the time of the import, the same file would get a new fingerprint each time. */
const UNKNOWN_CREATION_DATE = 1;

const SLACK_BYTES = 2 ** 30;

/**
 * The fingerprint is that of the new files, so that other servers can verify them.
 * @returns Undefined: it is no foreign disk. @throws Fault `invalid` with the next step
 */
export async function convertForeign(received: ReceivedImage, options: ForeignOptions): Promise<ConvertedImage | undefined> {
  const foreign = await probeForeign(received.rootfsPath ?? received.metadataPath);
  if (foreign === undefined) return undefined;
  requireDisk(foreign, received.rootfsPart === 'rootfs.img' || /\.raw(\.\w+)?$/i.test(options.filename));
  const folder = join(received.folder, 'disks');
  await mkdir(folder, { mode: 0o700 });
  const staging = new Staging({ ...options, folder });
  const machine = await openForeign(foreign, staging);
  if (machine === undefined) return undefined;
  const hasMetadata = received.kind === 'split';
  if (hasMetadata && machine.described !== undefined) throw invalid('An OVA describes itself. Import it without a metadata file');
  const rootfsPath = await asQcow2(machine.boot, staging);
  const split = { ...received, kind: 'split', rootfsPart: 'rootfs.img', rootfsPath } as const;
  if (rootfsPath === received.rootfsPath) return { image: split, notes: [] };
  const { metadataPath, notes } = hasMetadata ? { ...received, notes: [] } : await describe(machine, rootfsPath, staging, options);
  for (const path of [metadataPath, rootfsPath]) await sync(path);
  return { image: { ...split, metadataPath, ...(await hashOf(metadataPath, rootfsPath)) }, notes };
}

function requireDisk({ kind }: ForeignFile, isSaidToBeRaw: boolean): void {
  if (kind === 'iso' && !isSaidToBeRaw)
    throw invalid(
      'The file is an ISO, not a disk. Import it with "incus storage volume import POOL FILE NAME --type=iso", and install from it into an empty VM',
    );
  if (kind === 'unknown' && !isSaidToBeRaw)
    throw invalid(
      'Unsupported compression or format: the file is no archive with a metadata.yaml, no OVA and no disk (qcow2, vmdk, vdi, vhd, vhdx, or raw with a partition table). Convert other disks with qemu-img, or name a raw one "*.raw"',
    );
}

/** A qcow2 file stays as it is, with its compression, unless it is mostly holes: those would be hashed and copied too. */
async function asQcow2(disk: CheckedDisk, staging: Staging, mayStay = true): Promise<string> {
  const { signal, room, onProgress } = staging.options;
  const { size, blocks } = await stat(disk.file);
  if (
    disk.format === 'qcow2' &&
    mayStay &&
    disk.addedBytes === undefined &&
    size <= Math.min(blocks * 512 + (room?.bytesLeft ?? Infinity), 2 * blocks * 512 + SLACK_BYTES)
  )
    return disk.file;
  const target = staging.newPath();
  const convert = (signal: AbortSignal | undefined): Promise<void> =>
    writeQcow2(disk, target, { signal, fileBytesMax: room?.bytesLeft, onProgress: (share) => onProgress?.('Converting', share) });
  await (room === undefined ? convert(signal) : countWritten(room, [target], signal, convert));
  return target;
}

/** Writes the metadata archive, and appends further disks to `rootfs`. */
async function describe(
  { boot, further, described }: ForeignMachine,
  rootfs: string,
  staging: Staging,
  options: ForeignOptions,
): Promise<{ readonly metadataPath: string; readonly notes: readonly string[] }> {
  const architecture = architectureName(options.architecture || architectureOfNode(process.arch));
  const table = partitionTableOf(await readDiskHead(boot, staging.newPath(), options.signal));
  const listed: ListedDisk[] = [];
  for (const disk of further)
    listed.push(typeof disk === 'number' ? disk : await appendDisk(rootfs, await asQcow2(disk, staging, false), options.signal));
  const facts = { format: boot.range === undefined ? boot.format : 'vhd', architecture, table, described };
  const properties = propertiesOf(facts);
  const yaml = imageMetadataYaml({ architecture, creation_date: UNKNOWN_CREATION_DATE, expiry_date: 0, properties, templates: {} });
  const list = listed.length === 0 ? [] : tarFile(DISK_LIST, JSON.stringify(listed));
  const metadataPath = staging.newPath();
  await writeFile(metadataPath, Buffer.concat([...list, ...tarFile('metadata.yaml', yaml), endOfArchive()]), { mode: 0o600 });
  return { metadataPath, notes: notesOf(facts, properties) };
}

function tarFile(name: string, text: string): Buffer[] {
  const data = Buffer.from(text);
  const plain = { linkName: '', uid: 0, gid: 0, deviceMajor: 0, deviceMinor: 0, xattrs: new Map(), sparse: undefined };
  const header = encodeEntry({ ...plain, kind: 'file', name, mode: 0o644, mtime: `${UNKNOWN_CREATION_DATE}`, storedBytes: data.length });
  return [header, data, padding(data.length)];
}

/** The record of the image must not outlive its files in a power cut. */
async function sync(path: string): Promise<void> {
  const file = await open(path, 'r');
  try {
    await file.datasync();
  } finally {
    await file.close();
  }
}
