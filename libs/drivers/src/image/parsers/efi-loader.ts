/** Finds the boot loader in the FAT file system of a disk's EFI partition. */
import { HEAD_BYTES } from '../disks/disk-format.js';
import { partitionTableOf } from '../disks/partition-table.js';

/** Reads bytes of the disk. Those beyond its end are zeros. */
export type ReadDisk = (at: number, bytes: number) => Buffer;

interface Entry {
  readonly name: string;
  readonly isDirectory: boolean;
  readonly cluster: number;
}

const ENTRY_BYTES = 32;
const [DIRECTORY_BYTES_MAX, VENDORS_MAX] = [256 * 1024, 32];
const LOWER_CASE = 0x08;
const [DELETED, LONG_NAME, VOLUME_LABEL, DIRECTORY] = [0xe5, 0x0f, 0x08, 0x10];

/**
 * @param suffix `x64` or `aa64`.
 * @returns As `\EFI\debian\shimx64.efi`. Undefined: there is none, or the firmware finds the one in `\EFI\BOOT` by itself.
 */
export function findEfiLoader(read: ReadDisk, suffix: string): string | undefined {
  const start = partitionTableOf(read(0, HEAD_BYTES))?.efiPartitionAt;
  const list = start === undefined ? undefined : fatOf((at, bytes) => read(start + at, bytes));
  if (list === undefined) return undefined;
  const find = (entries: readonly Entry[], name: string): Entry | undefined => entries.find((entry) => entry.name.toLowerCase() === name);
  const below = (entry: Entry | undefined): Entry[] => (entry?.isDirectory === true ? list(entry.cluster) : []);
  const vendors = below(find(list(0), 'efi')).filter(({ name, isDirectory }) => isDirectory && /^\w[\w .-]*$/.test(name));
  if (find(below(find(vendors, 'boot')), `boot${suffix}.efi`) !== undefined) return undefined;
  const places = vendors.slice(0, VENDORS_MAX).flatMap((vendor) => [
    { path: `\\EFI\\${vendor.name}`, entries: below(vendor) },
    { path: `\\EFI\\${vendor.name}\\Boot`, entries: below(find(below(vendor), 'boot')) },
  ]);
  // shim is first, because only it is signed for Secure Boot.
  for (const name of [`shim${suffix}.efi`, 'shim.efi', `grub${suffix}.efi`, `systemd-boot${suffix}.efi`, 'bootmgfw.efi', 'loader.efi']) {
    const place = places.find(({ entries }) => find(entries, name)?.isDirectory === false);
    if (place !== undefined) return `${place.path}\\${name}`;
  }
  return undefined;
}

/** @returns What lists the directory at a cluster, 0 for the root. Undefined: it is no FAT. */
function fatOf(read: ReadDisk): ((cluster: number) => Entry[]) | undefined {
  const boot = read(0, 512);
  const [sectorBytes, rootBytes] = [boot.readUInt16LE(11), boot.readUInt16LE(17) * ENTRY_BYTES];
  const clusterBytes = boot.readUInt8(13) * sectorBytes;
  if (![512, 1024, 2048, 4096].includes(sectorBytes) || clusterBytes === 0) return undefined;
  const tableAt = boot.readUInt16LE(14) * sectorBytes;
  const rootAt = tableAt + boot.readUInt8(16) * (boot.readUInt16LE(22) || boot.readUInt32LE(36)) * sectorBytes;
  const dataAt = rootAt + Math.ceil(rootBytes / sectorBytes) * sectorBytes;
  const clusters = Math.floor(((boot.readUInt16LE(19) || boot.readUInt32LE(32)) * sectorBytes - dataAt) / clusterBytes);
  const bits = rootBytes === 0 ? 32 : clusters < 4085 ? 12 : 16;
  const next = (cluster: number): number => {
    const word = read(tableAt + Math.floor((cluster * bits) / 8), 4).readUInt32LE(0);
    return bits === 12 ? (word >>> (4 * (cluster % 2))) & 0xfff : word & (bits === 16 ? 0xffff : 0x0fffffff);
  };
  return (first) => {
    if (first === 0 && bits !== 32) return entriesOf(read(rootAt, rootBytes), false);
    const parts: Buffer[] = [];
    // The limit also ends a chain that is a loop.
    const isData = (cluster: number): boolean =>
      cluster >= 2 && cluster < clusters + 2 && parts.length * clusterBytes < DIRECTORY_BYTES_MAX;
    for (let cluster = first || boot.readUInt32LE(44); isData(cluster); cluster = next(cluster))
      parts.push(read(dataAt + (cluster - 2) * clusterBytes, clusterBytes));
    return entriesOf(Buffer.concat(parts), bits === 32);
  };
}

/** The parts of a long name precede their entry, the last part first. */
function entriesOf(directory: Buffer, isFat32: boolean): Entry[] {
  const entries: Entry[] = [];
  let long = '';
  for (let at = 0; at < directory.length && directory[at] !== 0; at += ENTRY_BYTES) {
    const entry = directory.subarray(at, at + ENTRY_BYTES);
    const attributes = entry.readUInt8(11);
    if (entry[0] !== DELETED && attributes === LONG_NAME) {
      long = entry.toString('utf16le', 1, 11) + entry.toString('utf16le', 14, 26) + entry.toString('utf16le', 28, 32) + long;
      continue;
    }
    const base = entry.toString('latin1', 0, 8).trim();
    const short = [(entry.readUInt8(12) & LOWER_CASE) === 0 ? base : base.toLowerCase(), entry.toString('latin1', 8, 11).trim()]
      .filter(Boolean)
      .join('.');
    const cluster = (isFat32 ? entry.readUInt16LE(20) * 0x10000 : 0) + entry.readUInt16LE(26);
    if (entry[0] !== DELETED && (attributes & VOLUME_LABEL) === 0)
      entries.push({ name: long.split('\0', 1)[0]?.slice(0, 255) || short, isDirectory: (attributes & DIRECTORY) !== 0, cluster });
    long = '';
  }
  return entries;
}
