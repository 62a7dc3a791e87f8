/**
 * A vmdk disk in several files: a descriptor with extents, and the parents of a snapshot. `qemu-img` never sees the user's descriptors.
 * It gets new ones, which name only staged files.
 */
import { basename, posix } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { letNobodyRead } from '../archive/archive-stream.js';
import { type CheckedDisk, requireUsableSize } from '../disks/disk-check.js';
import { cutShort, damagedDisk, unreadable } from '../disks/disk-faults.js';
import { diskFormatOf, type FileEnds, hasAt, readEnds, SECTOR_BYTES } from '../disks/disk-format.js';
import { inputOf, qemuImg } from '../disks/qemu-img.js';
import type { DescribedFiles } from '../foreign/ova.js';
import type { Staging } from '../foreign/staging.js';
import { DESCRIPTION_BYTES_MAX } from '../parsers/limits.js';
import { parseVmdk } from '../parsers/run-parser.js';
import type { VmdkDescriptor, VmdkExtent } from '../parsers/vmdk-descriptor.js';
import { chmod, readFile, writeFile } from '../../host/lanes/files.js';

const LAYERS_MAX = 64;
const SIGNATURES = { SPARSE: 'KDMV', VMFSSPARSE: 'COWD', SESPARSE: '\xbe\xba\xfe\xca' } as const;

interface StagedExtent extends VmdkExtent {
  readonly path: string;
  readonly fileBytes: number;
}

const embeddedDescriptor = (head: Buffer): Buffer => head.subarray(SECTOR_BYTES, 21 * SECTOR_BYTES);

export function isLinkedVmdk(ends: FileEnds): boolean {
  const format = diskFormatOf(ends);
  return format === 'vmdk-descriptor' || (format === 'vmdk' && embeddedDescriptor(ends.head).includes('parentFileNameHint'));
}

/** @param name The newest layer. @throws Fault `invalid` */
export async function checkLinkedVmdk(name: string, files: DescribedFiles, staging: Staging): Promise<CheckedDisk> {
  const { folder, signal } = staging.options;
  await letNobodyRead(folder);
  await chmod(folder, 0o750);
  const layers: string[] = [];
  let bytes = 0;
  for (let next: { file: string; id?: number } | undefined = { file: name }; next !== undefined;) {
    if (layers.length === LAYERS_MAX) throw invalid(`it has more than ${LAYERS_MAX} snapshots. Consolidate them in VMware`);
    const file: string = next.file;
    const { id, parent, extents } = await descriptorOf(file, files, signal);
    if (next.id !== undefined && next.id !== id)
      throw invalid(`its parent ${JSON.stringify(file)} has changed since the snapshot, or is a different disk. Copy the stopped VM again`);
    const staged: StagedExtent[] = [];
    for (const extent of extents) staged.push(await checkExtent(extent, files.find(extent.file, posix.dirname(file))));
    const layer = await writeDescriptor(staged, staging.newPath());
    await requireWhole(layer, staged, signal);
    layers.push(layer);
    bytes ||= extents.reduce((sum, { sectors }) => sum + sectors * SECTOR_BYTES, 0);
    // VMware writes an absolute path for a parent in the same directory, too. The content ID shows whether it is the right file.
    next = parent && { id: parent.id, file: posix.join(posix.dirname(file), parent.file.split(/[\\/]/).at(-1) ?? '') };
  }
  return requireUsableSize({ file: layers[0] ?? '', format: 'vmdk', layers, bytes });
}

async function descriptorOf(name: string, files: DescribedFiles, signal: AbortSignal | undefined): Promise<VmdkDescriptor> {
  const path = files.find(name);
  const ends = await readEnds(path);
  if (diskFormatOf(ends) === 'vmdk-descriptor' && ends.bytes <= DESCRIPTION_BYTES_MAX) return parseVmdk(await readFile(path), signal);
  if (diskFormatOf(ends) !== 'vmdk') throw damagedDisk(`${JSON.stringify(name)} is no vmdk file`);
  const { extents, ...rest } = await parseVmdk(embeddedDescriptor(ends.head), signal);
  // The file is its own extent, under whatever name it has now.
  return { ...rest, extents: extents.slice(0, 1).map((extent) => ({ ...extent, type: 'SPARSE', file: posix.basename(name) })) };
}

async function checkExtent(extent: VmdkExtent, path: string): Promise<StagedExtent> {
  const { type, sectors, offset } = extent;
  const [{ head, bytes }, name] = [await readEnds(path), JSON.stringify(extent.file)];
  if (type === 'FLAT' || type === 'VMFS') {
    const needed = (offset + sectors) * SECTOR_BYTES;
    if (bytes < needed) throw cutShort(`${name} has ${bytes} bytes, but its descriptor needs ${needed}`);
  } else if (bytes < SECTOR_BYTES || !hasAt(head, 0, SIGNATURES[type])) throw damagedDisk(`${name} is no extent of the type ${type}`);
  // Without a capacity in the header, QEMU would read a descriptor in the file.
  else if (type === 'SPARSE' && head.readBigUInt64LE(12) !== BigInt(sectors))
    throw damagedDisk(`the size of ${name} differs from its descriptor`);
  await letNobodyRead(path);
  return { ...extent, path, fileBytes: bytes };
}

/** All layers get the same content ID, which QEMU compares. */
async function writeDescriptor(extents: readonly StagedExtent[], path: string): Promise<string> {
  const lines = extents.map(({ type, sectors, offset, path: file }) =>
    type === 'FLAT' || type === 'VMFS' ? `RW ${sectors} FLAT "${basename(file)}" ${offset}` : `RW ${sectors} ${type} "${basename(file)}"`,
  );
  const header = ['# Disk DescriptorFile', 'version=1', 'CID=00000001', 'parentCID=00000001', 'createType="twoGbMaxExtentSparse"'];
  await writeFile(path, `${[...header, ...lines].join('\n')}\n`, { flag: 'wx', mode: 0o600 });
  await letNobodyRead(path);
  return path;
}

/** QEMU reads zeros beyond the end of a file, so a truncated extent would go unnoticed. */
function requireWhole(layer: string, extents: readonly StagedExtent[], signal: AbortSignal | undefined): Promise<void> {
  let [index, extentStart] = [0, 0];
  const onLine = (line: string): void => {
    const [start = 0, length = 0, offset = 0] = ['start', 'length', 'offset'].map((key) =>
      Number(new RegExp(`"${key}": (\\d+)`).exec(line)?.[1] ?? 0),
    );
    for (let extent = extents[index]; extent !== undefined; extent = extents[++index]) {
      const end = extentStart + extent.sectors * SECTOR_BYTES;
      if (start >= end) extentStart = end;
      else if (offset === 0 || offset + Math.min(length, end - start) <= extent.fileBytes) return;
      else throw cutShort(`${JSON.stringify(extent.file)} has ${extent.fileBytes} bytes, but its tables need more`);
    }
  };
  const source = { file: layer, format: 'vmdk', layers: [layer] } as const;
  return qemuImg(['map', '--output=json', inputOf(source)], layer, unreadable, { signal, onLine, readsSiblings: true });
}
