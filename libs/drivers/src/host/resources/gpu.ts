import type {
  ResourcesGpu,
  ResourcesGpuCard,
  ResourcesGpuCardDrm,
  ResourcesGpuCardMdev,
  ResourcesGpuCardNvidia,
} from '@incus/api/host/resources.js';
import { run } from '../programs/process.js';
import type { DeviceNames } from './device-names.js';
import { deviceIds, PCI_DEVICES } from './pci.js';
import { type FoundDevice, physicalFunction, readSriov, withVirtualFunctions } from './sriov.js';
import { deviceFolder, driverOf, nonEmpty, numaNode, pciAddress, present, type SysTree, usbAddress } from './sys-tree.js';

const DRM = '/sys/class/drm';
const CLASS_DISPLAY = '0x03';

/** Graphics cards: those with a display driver, then what else is on the PCI bus. Virtual functions are listed below their card. */
export async function readGpu(tree: SysTree, names: DeviceNames): Promise<ResourcesGpu> {
  const nvidia = await readNvidia(tree);
  const known = new Set<string>();
  const found: FoundCard[] = [];
  for (const entry of await tree.list(DRM)) {
    if (!entry.startsWith('card') || !(await tree.exists(`${DRM}/${entry}/dev`))) continue;
    const folder = `${DRM}/${entry}/device`;
    const address = await pciAddress(tree, folder);
    if (address !== undefined && known.has(address)) continue;
    if (address !== undefined) known.add(address);
    found.push(await readCard(tree, { names, nvidia, folder, address }));
  }
  for (const address of await tree.list(PCI_DEVICES)) {
    const folder = `${PCI_DEVICES}/${address}`;
    if (known.has(address) || !((await tree.text(`${folder}/class`)) ?? '').startsWith(CLASS_DISPLAY)) continue;
    found.push(await readCard(tree, { names, nvidia, folder, address }));
  }
  return withVirtualFunctions(found);
}

type FoundCard = FoundDevice<ResourcesGpuCard>;

interface Card {
  readonly names: DeviceNames;
  readonly nvidia: ReadonlyMap<string, ResourcesGpuCardNvidia>;
  readonly folder: string;
  readonly address: string | undefined;
}

async function readCard(tree: SysTree, { names, nvidia, folder: outer, address }: Card): Promise<FoundCard> {
  const folder = await deviceFolder(tree, outer);
  const [driver, node, ids, sriov, drm, mdev, usb] = await Promise.all([
    driverOf(tree, folder),
    numaNode(tree, folder),
    deviceIds(tree, folder),
    readSriov(tree, folder),
    readDrm(tree, `${folder}/drm`),
    readMdev(tree, `${folder}/mdev_supported_types`),
    usbAddress(tree, folder),
  ]);
  const named = names.device(ids.vendor, ids.product);
  const card = present<ResourcesGpuCard>({
    driver: nonEmpty(driver?.name),
    driver_version: nonEmpty(driver?.version),
    drm,
    sriov: sriov === undefined ? undefined : { ...sriov, vfs: [] },
    nvidia: driver?.name === 'nvidia' && address !== undefined ? (nvidia.get(address) ?? nvidia.get(`0000${address}`)) : undefined,
    mdev,
    numa_node: node,
    pci_address: address,
    vendor: nonEmpty(named.vendor),
    vendor_id: nonEmpty(ids.vendor),
    product: nonEmpty(named.product),
    product_id: nonEmpty(ids.product),
    usb_address: usb,
  });
  return { card, parent: await physicalFunction(tree, folder) };
}

async function readDrm(tree: SysTree, folder: string): Promise<ResourcesGpuCardDrm | undefined> {
  if (!(await tree.isFolder(folder))) return undefined;
  const drm: ResourcesGpuCardDrm = { id: 0, card_name: '', card_device: '' };
  for (const name of await tree.list(folder)) {
    const device = (await tree.text(`${folder}/${name}/dev`)) ?? '';
    if (/^card[0-9]+$/.test(name)) Object.assign(drm, { id: Number(name.slice(4)), card_name: name, card_device: device });
    else if (name.startsWith('controlD')) Object.assign(drm, { control_name: name, control_device: device });
    else if (name.startsWith('renderD')) Object.assign(drm, { render_name: name, render_device: device });
  }
  return drm;
}

/** Kinds of mediated devices the card can be split into. */
async function readMdev(tree: SysTree, folder: string): Promise<Record<string, ResourcesGpuCardMdev> | undefined> {
  const types = await tree.list(folder);
  if (types.length === 0) return undefined;
  const read = types.map(async (type): Promise<[string, ResourcesGpuCardMdev]> => {
    const [api, available, name, description, devices] = await Promise.all([
      tree.text(`${folder}/${type}/device_api`),
      tree.integer(`${folder}/${type}/available_instances`),
      tree.text(`${folder}/${type}/name`),
      tree.text(`${folder}/${type}/description`),
      tree.list(`${folder}/${type}/devices`),
    ]);
    const fields = { api: api ?? '', available: available ?? 0, name: nonEmpty(name), description: nonEmpty(description), devices };
    return [type, present<ResourcesGpuCardMdev>(fields)];
  });
  return Object.fromEntries(await Promise.all(read));
}

/** By PCI address, from NVIDIA's own tool where it is installed, else from the driver. */
async function readNvidia(tree: SysTree): Promise<Map<string, ResourcesGpuCardNvidia>> {
  const folder = '/proc/driver/nvidia/gpus';
  const addresses = await tree.list(folder);
  if (addresses.length === 0) return new Map();
  const told = await run(['nvidia-container-cli', 'info', '--csv']).catch(() => undefined);
  if (told?.exitCode === 0) return parseNvidiaCsv(told.stdout);
  const cards = await Promise.all(
    addresses.map(async (address) => [address, parseNvidiaProc((await tree.text(`${folder}/${address}/information`)) ?? '')] as const),
  );
  return new Map(cards);
}

/** Two tables below each other: versions, then cards. */
export function parseNvidiaCsv(text: string): Map<string, ResourcesGpuCardNvidia> {
  const rows = text.split('\n').map((line) => line.split(','));
  const [nvrm = '', cuda = ''] = rows[1] ?? [];
  return new Map(
    rows
      .slice(3)
      .flatMap(([, minor = '', model = '', brand = '', uuid = '', address = '', architecture = '']): [string, ResourcesGpuCardNvidia][] => {
        if (address === '') return [];
        const versions = { cuda_version: nonEmpty(cuda), nvrm_version: nonEmpty(nvrm) };
        const card = {
          brand,
          model,
          uuid: nonEmpty(uuid),
          architecture: nonEmpty(architecture),
          card_name: `nvidia${minor}`,
          card_device: `195:${minor}`,
        };
        return [[address, present<ResourcesGpuCardNvidia>({ ...versions, ...card })]];
      }),
  );
}

function parseNvidiaProc(text: string): ResourcesGpuCardNvidia {
  const field = (key: string): string => new RegExp(`^${key}:(.*)$`, 'm').exec(text)?.[1]?.trim() ?? '';
  const [model, minor] = [field('Model'), field('Device Minor')];
  return { brand: model.split(' ')[0] ?? '', model, card_name: `nvidia${minor}`, card_device: `195:${minor}` };
}
