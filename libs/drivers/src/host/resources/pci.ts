import { basename } from 'node:path';
import type { ResourcesPci, ResourcesPciDevice, ResourcesPciVpd } from '@incus/api/host/resources.js';
import type { DeviceNames } from './device-names.js';
import { driverOf, nonEmpty, numaNode, present, type SysTree } from './sys-tree.js';

export const PCI_DEVICES = '/sys/bus/pci/devices';

export async function readPci(tree: SysTree, names: DeviceNames): Promise<ResourcesPci> {
  const addresses = await tree.list(PCI_DEVICES);
  const devices = await Promise.all(addresses.map((address) => readDevice(tree, names, address)));
  return { devices, total: devices.length };
}

async function readDevice(tree: SysTree, names: DeviceNames, address: string): Promise<ResourcesPciDevice> {
  const folder = `${PCI_DEVICES}/${address}`;
  const [driver, node, ids, group, vpd] = await Promise.all([
    driverOf(tree, folder),
    numaNode(tree, folder),
    deviceIds(tree, folder),
    tree.link(`${folder}/iommu_group`),
    tree.bytes(`${folder}/vpd`),
  ]);
  const named = names.device(ids.vendor, ids.product);
  return {
    driver: driver?.name ?? '',
    driver_version: driver?.version ?? '',
    numa_node: node,
    pci_address: address,
    vendor: named.vendor,
    vendor_id: ids.vendor,
    product: named.product,
    product_id: ids.product,
    iommu_group: group === undefined ? 0 : Number(basename(group)),
    vpd: vpd === undefined ? {} : parseVpd(vpd),
  };
}

/** Vendor and product of a device on a bus that has them, as hex digits. */
export async function deviceIds(tree: SysTree, folder: string): Promise<{ readonly vendor: string; readonly product: string }> {
  const [vendor, product] = await Promise.all([tree.text(`${folder}/vendor`), tree.text(`${folder}/device`)]);
  return { vendor: (vendor ?? '').replace(/^0x/, ''), product: (product ?? '').replace(/^0x/, '') };
}

/** Keywords shown: part numbers, serial numbers and the like, and whatever vendors add (V…, Y…, Z…). */
const KNOWN_KEYWORD = /^(?:CC|EC|FC|FN|MN|NA|PN|RM|SN|[VYZ].*)$/;

const TAG_NAME = 0x82;
const TAG_READ_ONLY = 0x90;
const TAG_READ_WRITE = 0x91;

/** Vital product data (PCI 2.2, appendix I). Firmware writes it, so lengths may lie; reading stops at the end of the data. */
export function parseVpd(data: Buffer): ResourcesPciVpd {
  let name = '';
  const entries: Record<string, string> = {};
  for (let at = 0; at < data.length;) {
    const tag = data[at] ?? 0;
    const isLarge = (tag & 0x80) !== 0;
    if (isLarge && at + 3 > data.length) break;
    const length = isLarge ? data.readUInt16LE(at + 1) : tag & 0x07;
    const start = at + (isLarge ? 3 : 1);
    const body = data.subarray(start, start + length);
    if (tag === TAG_NAME) name = vpdText(body);
    if (tag === TAG_READ_ONLY || tag === TAG_READ_WRITE) Object.assign(entries, vpdKeywords(body));
    at = start + length;
  }
  return present<ResourcesPciVpd>({ product_name: nonEmpty(name), entries: Object.keys(entries).length === 0 ? undefined : entries });
}

function vpdKeywords(body: Buffer): Record<string, string> {
  const found: Record<string, string> = {};
  for (let at = 0; at + 3 <= body.length;) {
    const keyword = vpdText(body.subarray(at, at + 2));
    const length = body[at + 2] ?? 0;
    const value = vpdText(body.subarray(at + 3, at + 3 + length));
    if (length > 0 && KNOWN_KEYWORD.test(keyword)) found[keyword] = value;
    at += 3 + length;
  }
  return found;
}

// eslint-disable-next-line no-control-regex -- padding is made of these
const vpdText = (bytes: Buffer): string => bytes.toString('utf8').replace(/^[\u0000 ]+|[\u0000 ]+$/g, '');
