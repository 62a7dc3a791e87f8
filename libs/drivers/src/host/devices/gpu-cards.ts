import type { ResourcesGpuCard } from '@incus/api/host/resources.js';
import { DeviceNames } from '../resources/device-names.js';
import { readGpu } from '../resources/gpu.js';
import type { SysTree } from '../resources/sys-tree.js';
import { type DeviceFile, deviceFile } from './device-file.js';

/** What a `gpu` device of an instance says about the cards it wants. */
type Wanted = Readonly<Record<string, string | undefined>>;

export async function findGpuCards(tree: SysTree, { vendorid, productid, pci, id }: Wanted): Promise<ResourcesGpuCard[]> {
  const { cards } = await readGpu(tree, DeviceNames.none);
  return cards.filter(
    (card) =>
      (!vendorid || vendorid === card.vendor_id) &&
      (!productid || productid === card.product_id) &&
      (!pci || longAddress(pci) === card.pci_address) &&
      (!id || id === String(card.drm?.id)),
  );
}

/** A PCI address as the kernel writes it: users may leave out the domain. */
export const longAddress = (address: string): string => (/^\w\w:/.test(address) ? `0000:${address}` : address).toLowerCase();

/** Device files by which programs use the cards. */
export async function gpuFiles(tree: SysTree, cards: readonly ResourcesGpuCard[]): Promise<DeviceFile[]> {
  const files = cards.flatMap(({ drm, nvidia }) => [
    drm && deviceFile(`/dev/dri/${drm.card_name}`, drm.card_device),
    drm && deviceFile(`/dev/dri/${drm.render_name}`, drm.render_device),
    drm && deviceFile(`/dev/dri/${drm.control_name}`, drm.control_device),
    nvidia && deviceFile(`/dev/${nvidia.card_name}`, nvidia.card_device),
  ]);
  const hasNvidia = cards.some(({ nvidia }) => nvidia !== undefined);
  const wanted = [...files, ...(hasNvidia ? await sharedByNvidia(tree) : [])].filter((file) => file !== undefined);
  const present = await Promise.all(wanted.map(({ path }) => tree.exists(path)));
  return wanted.filter((_file, index) => present[index]);
}

/** What programs need beside the card itself, such as /dev/nvidiactl. */
async function sharedByNvidia(tree: SysTree): Promise<(DeviceFile | undefined)[]> {
  const names = (await tree.list('/dev')).filter((name) => name.startsWith('nvidia') && !/^nvidia\d/.test(name));
  return Promise.all(
    names.map(async (name) => {
      const number = await tree.deviceNumber(`/dev/${name}`);
      return number === undefined ? undefined : deviceFile(`/dev/${name}`, `${number.major}:${number.minor}`);
    }),
  );
}
