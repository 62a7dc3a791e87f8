import type { ResourcesSystem } from '@incus/api/host/resources.js';
import { run } from '../programs/process.js';
import type { SysTree } from './sys-tree.js';

const DMI = '/sys/class/dmi/id';

/** Chassis types by number (DMTF SMBIOS, table 16). */
const CHASSIS = [
  '',
  'Other',
  'Unknown',
  'Desktop',
  'Low Profile Desktop',
  'Pizza Box',
  'Mini Tower',
  'Tower',
  'Portable',
  'Laptop',
  'Notebook',
  'Hand Held',
  'Docking Station',
  'All in One',
  'Sub Notebook',
  'Space-saving',
  'Lunch Box',
  'Main Server Chassis',
  'Expansion Chassis',
  'SubChassis',
  'Bus Expansion Chassis',
  'Peripheral Chassis',
  'RAID Chassis',
  'Rack Mount Chassis',
  'Sealed-case PC',
  'Multi-system chassis',
  'Compact PCI',
  'Advanced TCA',
  'Blade',
  'Blade Enclosure',
  'Tablet',
  'Convertible',
  'Detachable',
  'IoT Gateway',
  'Embedded PC',
  'Mini PC',
  'Stick PC',
] as const;

/** What the firmware says about the machine; all empty where there is no DMI. @param type Of {@link systemType}. */
export async function readSystem(tree: SysTree, type: string): Promise<ResourcesSystem> {
  const dmi = async (name: string): Promise<string> => (await tree.text(`${DMI}/${name}`)) ?? '';
  const hasDmi = await tree.isFolder(DMI);
  return {
    uuid: await dmi('product_uuid'),
    vendor: await dmi('sys_vendor'),
    product: await dmi('product_name'),
    family: await dmi('product_family'),
    version: await dmi('product_version'),
    sku: await dmi('product_sku'),
    serial: await dmi('product_serial'),
    type,
    firmware: hasDmi ? { vendor: await dmi('bios_vendor'), date: await dmi('bios_date'), version: await dmi('bios_version') } : null,
    chassis: hasDmi
      ? {
          vendor: await dmi('chassis_vendor'),
          type: CHASSIS[Number(await dmi('chassis_type'))] ?? '',
          serial: await dmi('chassis_serial'),
          version: await dmi('chassis_version'),
        }
      : null,
    motherboard: hasDmi
      ? {
          vendor: await dmi('board_vendor'),
          product: await dmi('board_name'),
          serial: await dmi('board_serial'),
          version: await dmi('board_version'),
        }
      : null,
  };
}

/** `container`, `virtual-machine`, `physical`, or `unknown` where nothing can tell. It never changes while we run. */
export async function systemType(): Promise<string> {
  const detect = async (flag: string): Promise<boolean | undefined> =>
    run(['systemd-detect-virt', flag]).then(
      (result) => result.exitCode === 0,
      () => undefined,
    );
  const inContainer = await detect('--container');
  if (inContainer === undefined) return 'unknown';
  if (inContainer) return 'container';
  return (await detect('--vm')) === true ? 'virtual-machine' : 'physical';
}
