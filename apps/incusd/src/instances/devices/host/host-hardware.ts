import { invalid } from '@incus/base/fault.js';
import { isFalse, isTrue, quote } from '@incus/api/values/go-text.js';
import type { DeviceFile } from '@incus/drivers/host/devices/device-file.js';
import { findGpuCards, gpuFiles } from '@incus/drivers/host/devices/gpu-cards.js';
import { findUdevFiles } from '@incus/drivers/host/devices/udev-files.js';
import { findUsbDevices } from '@incus/drivers/host/devices/usb-devices.js';
import type { SysTree } from '@incus/drivers/host/resources/sys-tree.js';
import type { VmSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { PciSpec, UsbSpec } from '@incus/drivers/instance/spec/host-device.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { type DeviceEntry, devicesOfType } from '../../core/device-selectors.js';

type Devices = InstanceRecord['expandedDevices'];

/** The devices that select hardware of the host by its properties, not by a path. */
export const hardwareDevices = (devices: Devices): DeviceEntry[] =>
  ['usb', 'unix-hotplug', 'gpu'].flatMap((type) => devicesOfType(devices, type));

/** Whether the instance has devices that follow the hotplug of host hardware. */
export const followsHardware = (devices: Devices): boolean =>
  devicesOfType(devices, 'usb').length + devicesOfType(devices, 'unix-hotplug').length > 0;

/** The device nodes that such a device matches now. @throws Fault `invalid` if it is required and matches none */
export async function hardwareFiles(tree: SysTree, [name, device]: DeviceEntry): Promise<DeviceFile[]> {
  if (device['type'] === 'gpu') {
    const cards = await findGpuCards(tree, device);
    if (cards.length === 0) throw missing(name, 'graphics card');
    return gpuFiles(tree, cards);
  }
  const files = device['type'] === 'usb' ? (await findUsbDevices(tree, device)).map(({ file }) => file) : await findUdevFiles(tree, device);
  if (files.length === 0 && isTrue(device['required'])) throw missing(name, 'device');
  return isFalse(device['attached']) ? [] : files;
}

/** USB and PCI passthrough for a VM. @throws Fault `invalid` naming the device */
export async function passthroughOf(
  tree: SysTree,
  { expandedDevices: devices, expandedConfig: config }: Pick<InstanceRecord, 'expandedDevices' | 'expandedConfig'>,
): Promise<Pick<VmSpec, 'usbs' | 'pcis'>> {
  const usbs = (await Promise.all(devicesOfType(devices, 'usb').map((entry) => usbSpecs(tree, entry)))).flat();
  const pcis = [...devicesOfType(devices, 'pci'), ...devicesOfType(devices, 'gpu')].map(pciSpec);
  refuseStatefulPassthrough(
    config,
    ['usb', 'pci', 'gpu'].flatMap((type) => devicesOfType(devices, type)),
  );
  return { usbs, pcis };
}

/** The state of real hardware cannot be saved or migrated. @throws Fault `invalid` naming the first device */
export function refuseStatefulPassthrough(config: ConfigMap, [first]: readonly DeviceEntry[]): void {
  if (first !== undefined && isTrue(config['migration.stateful']))
    throw invalid(`Failed to start device ${quote(first[0])}: Hardware of the host cannot be used when migration.stateful is enabled`);
}

async function usbSpecs(tree: SysTree, [name, device]: DeviceEntry): Promise<UsbSpec[]> {
  const found = (await findUsbDevices(tree, device)).filter(({ isHub }) => !isHub);
  if (found.length === 0 && isTrue(device['required'])) throw missing(name, 'device');
  if (isFalse(device['attached'])) return [];
  return found.map(({ bus, address, file }) => ({ device: name, place: `${bus}-${address}`, path: file.path }));
}

const CARD_KINDS: Readonly<Record<string, PciSpec['kind']>> = { sriov: 'card-function', mdev: 'card-part' };

const pciSpec = ([device, wanted]: DeviceEntry): PciSpec => ({
  device,
  kind: wanted['type'] === 'pci' ? 'function' : (CARD_KINDS[wanted['gputype'] ?? ''] ?? 'card'),
  wanted,
});

const missing = (name: string, what: string): Error =>
  invalid(`Failed to start device ${quote(name)}: The host has no such ${what}: see "incus info --resources"`);
