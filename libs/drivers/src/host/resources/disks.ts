import type { ResourcesStorage, ResourcesStorageDisk, ResourcesStorageDiskPartition } from '@incus/api/host/resources.js';
import { constants, open } from '../lanes/files.js';
import { nonEmpty, numaNode, pciAddress, present, type SysTree, usbAddress } from './sys-tree.js';

const BLOCK = '/sys/class/block';
const SECTOR_BYTES = 512;
/** What most CD drives report without a medium. */
const EMPTY_CDROM_SECTORS = 0x1fffff;

/** Disks of this host. Devices of a Ceph cluster are not. */
export async function readDisks(tree: SysTree): Promise<ResourcesStorage> {
  const names = await tree.list(BLOCK);
  const [paths, ids] = await Promise.all([linksByTarget(tree, '/dev/disk/by-path'), linksByTarget(tree, '/dev/disk/by-id')]);
  const found = await Promise.all(names.map((name) => readDisk(tree, { name, names, paths, ids })));
  const disks = found.filter((disk) => disk !== undefined);
  return { disks, total: disks.reduce((sum, disk) => sum + 1 + disk.partitions.length, 0) };
}

interface Among {
  readonly name: string;
  readonly names: readonly string[];
  readonly paths: ReadonlyMap<string, string>;
  readonly ids: ReadonlyMap<string, string>;
}

async function readDisk(tree: SysTree, { name, names, paths, ids }: Among): Promise<ResourcesStorageDisk | undefined> {
  const folder = `${BLOCK}/${name}`;
  const device = `${folder}/device`;
  if (!(await tree.exists(device))) return undefined;
  const [number, bus] = await Promise.all([tree.text(`${folder}/dev`), tree.target(`${device}/subsystem`)]);
  // Paths of a multipath device have no number; the device itself is listed.
  if (number === undefined || bus === 'rbd') return undefined;
  const [udev, isRemovable, sectors, partitions, hasNode] = await Promise.all([
    readUdev(tree, number),
    tree.integer(`${folder}/removable`),
    tree.integer(`${folder}/size`),
    readPartitions(tree, name, names),
    canOpen(`${tree.root}/dev/${name}`),
  ]);
  const isCdrom = name.startsWith('sr') && isRemovable === 1;
  return present<ResourcesStorageDisk>({
    id: name,
    device: number,
    model: nonEmpty(modelOf(udev) ?? (await tree.text(`${device}/model`))),
    type: nonEmpty(typeOf(udev) ?? (isCdrom ? 'cdrom' : bus)),
    read_only: (await tree.integer(`${folder}/ro`)) === 1,
    size: isCdrom && sectors === EMPTY_CDROM_SECTORS ? 0 : (sectors ?? 0) * SECTOR_BYTES,
    removable: isRemovable === 1,
    wwn: nonEmpty(await tree.text(`${folder}/wwid`)),
    numa_node: await numaNode(tree, device),
    device_path: nonEmpty(paths.get(`/dev/${name}`)),
    // The contract asks the device itself, which a container may not have.
    block_size: hasNode ? ((await tree.integer(`${folder}/queue/physical_block_size`)) ?? 0) : 0,
    firmware_version: nonEmpty((await tree.text(`${device}/firmware_rev`)) ?? udev.get('ID_REVISION')),
    rpm: Number(udev.get('ID_ATA_ROTATION_RATE_RPM') ?? 0) || ((await tree.integer(`${folder}/queue/rotational`)) ?? 0),
    serial: nonEmpty(serialOf(udev)),
    device_id: ids.get(`/dev/${name}`) ?? '',
    partitions,
    pci_address: await pciAddress(tree, device),
    usb_address: await usbAddress(tree, device),
  });
}

async function canOpen(path: string): Promise<boolean> {
  const file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK).catch(() => undefined);
  await file?.close();
  return file !== undefined;
}

async function readPartitions(tree: SysTree, disk: string, names: readonly string[]): Promise<ResourcesStorageDiskPartition[]> {
  const found = await Promise.all(
    names
      .filter((name) => name.startsWith(disk) && name !== disk)
      .map(async (name): Promise<ResourcesStorageDiskPartition | undefined> => {
        const folder = `${BLOCK}/${name}`;
        const partition = await tree.integer(`${folder}/partition`);
        if (partition === undefined) return undefined;
        const [device, readOnly, sectors] = await Promise.all([
          tree.text(`${folder}/dev`),
          tree.integer(`${folder}/ro`),
          tree.integer(`${folder}/size`),
        ]);
        return { id: name, device: device ?? '', read_only: readOnly === 1, size: (sectors ?? 0) * SECTOR_BYTES, partition };
      }),
  );
  return found.filter((partition) => partition !== undefined);
}

/** Target → last link to it. */
async function linksByTarget(tree: SysTree, folder: string): Promise<Map<string, string>> {
  const names = await tree.list(folder);
  const targets = await Promise.all(names.map((name) => tree.real(`${folder}/${name}`)));
  return new Map(names.flatMap((name, index): [string, string][] => (targets[index] === undefined ? [] : [[targets[index], name]])));
}

/** What udev found out about a block device. */
async function readUdev(tree: SysTree, number: string): Promise<Map<string, string>> {
  const lines = ((await tree.text(`/run/udev/data/b${number}`)) ?? '').split('\n');
  return new Map(
    lines.flatMap((line): [string, string][] => {
      const equals = line.indexOf('=');
      return line.startsWith('E:') && equals > 0 ? [[line.slice(2, equals).trim(), line.slice(equals + 1).trim()]] : [];
    }),
  );
}

function typeOf(udev: ReadonlyMap<string, string>): string | undefined {
  if (udev.get('ID_CDROM') === '1') return 'cdrom';
  if (udev.get('ID_USB_DRIVER') === 'usb-storage') return 'usb';
  return udev.get('ID_ATA_SATA') === '1' ? 'sata' : undefined;
}

const serialOf = (udev: ReadonlyMap<string, string>): string | undefined =>
  ['SCSI_IDENT_SERIAL', 'ID_SCSI_SERIAL', 'ID_SERIAL_SHORT', 'ID_SERIAL']
    .map((key) => udev.get(key))
    .find((value) => value !== undefined && value !== '');

/** The model with its spaces, which udev writes as `\x20`. */
function modelOf(udev: ReadonlyMap<string, string>): string | undefined {
  const encoded = udev.get('ID_MODEL_ENC');
  if (encoded === undefined || encoded === '') return udev.get('ID_MODEL');
  return encoded.replace(/\\x([0-9a-fA-F]{2})/g, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 16))).trim();
}
