import { messageOf } from '@incus/base/fault.js';
import { runOk } from '../programs/process.js';
import { SysTree } from '../resources/sys-tree.js';
import { constants, open } from '../lanes/files.js';

/** A disk, or a partition or holder of one, as `lsblk --json` prints it. */
export interface BlockDevice {
  readonly name: string;
  readonly kname: string;
  readonly type: string;
  readonly size: number;
  readonly ro: boolean;
  readonly rota: boolean;
  readonly model: string | null;
  readonly serial: string | null;
  readonly tran: string | null;
  readonly fstype: string | null;
  readonly label: string | null;
  readonly uuid: string | null;
  readonly mountpoints: readonly (string | null)[];
  readonly children?: readonly BlockDevice[];
}

const COLUMNS = 'NAME,KNAME,TYPE,SIZE,RO,ROTA,MODEL,SERIAL,TRAN,FSTYPE,LABEL,UUID,MOUNTPOINTS';
/** Zvols and mapped RBD or NBD images are of the type `disk` too, and a blank one is the disk of a guest. */
const HOST_DISK = /^((sd|vd|xvd|hd|dasd)[a-z]+|nvme\d+n\d+|(mmcblk|pmem|loop)\d+)$/;
const BY_ID = '/dev/disk/by-id';
const PROBE_BYTES = 4096;

/** @param ownFolder Loop devices of files in it are volumes or pools, and are left out. */
export async function listDisks(ownFolder: string, tree = new SysTree()): Promise<BlockDevice[]> {
  const output = await runOk(['lsblk', '--json', '--bytes', '--output', COLUMNS], { timeoutMs: 30_000, outputBytesMax: 64 << 20 });
  const { blockdevices = [] } = JSON.parse(output || '{}') as { readonly blockdevices?: readonly BlockDevice[] };
  const disks: BlockDevice[] = [];
  for (const disk of blockdevices.filter(({ kname, size }) => HOST_DISK.test(kname) && size > 0)) {
    const file = await tree.text(`/sys/block/${disk.kname}/loop/backing_file`);
    if (file === undefined || !(disk.ro || file.startsWith(`${ownFolder}/`))) disks.push(disk);
  }
  return disks;
}

/** The device and everything on it. */
export const partsOf = (device: BlockDevice): BlockDevice[] => [device, ...(device.children ?? []).flatMap(partsOf)];

export const mountsOf = (disk: BlockDevice): string[] => [
  ...new Set(partsOf(disk).flatMap(({ mountpoints }) => mountpoints.filter((point) => point !== null))),
];

/** Device mapper doubles the hyphens within the names of a group and its volume. */
export const volumeGroupsOf = (disk: BlockDevice): string[] => [
  ...new Set(
    partsOf(disk).flatMap(({ type, name }) => (type === 'lvm' ? (/^(?:[^-]|--)+/.exec(name)?.[0].replaceAll('--', '-') ?? []) : [])),
  ),
];

/** By device, such as `/dev/sdb`, a name that survives a reboot. */
export async function stablePaths(tree = new SysTree()): Promise<Map<string, string>> {
  const links = (await tree.list(BY_ID)).toReversed().map((name) => `${BY_ID}/${name}`);
  return new Map(await Promise.all(links.map(async (link) => [(await tree.real(link)) ?? '', link] as const)));
}

/** Reads the disk itself, because what udev knows may be outdated. @returns Nothing if it is unused and has no signature. */
export async function probeDisk(device: string): Promise<string[]> {
  try {
    // Children read it, because a disk that hangs would block a thread of the daemon.
    const start = await runOk(['od', '-An', '-v', '-tu1', `-N${PROBE_BYTES}`, device], { timeoutMs: 30_000 });
    const types = await runOk(['wipefs', '--no-act', '--noheadings', '--output', 'TYPE', device], { timeoutMs: 30_000 });
    const signatures = [...new Set(types.split(/\s+/).filter(Boolean))].map((type) => `${type} signature`);
    if (signatures.length > 0) return signatures;
    // Last, because a mount or wipefs fails during this moment.
    await (await open(device, constants.O_RDONLY | constants.O_EXCL)).close();
    // Plain dm-crypt and VeraCrypt have no signature. What wipefs leaves is mostly zeros.
    const isRandom = (start.match(/\b0\b/g)?.length ?? 0) < PROBE_BYTES / 32;
    return isRandom ? ['unknown data, which may be encrypted'] : [];
  } catch (error) {
    return [(error as NodeJS.ErrnoException).code === 'EBUSY' ? 'in use by the kernel or a program' : `unreadable: ${messageOf(error)}`];
  }
}
