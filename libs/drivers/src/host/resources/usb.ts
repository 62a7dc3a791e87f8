import type { ResourcesUsb, ResourcesUsbDevice, ResourcesUsbDeviceInterface } from '@incus/api/host/resources.js';
import type { DeviceNames } from './device-names.js';
import { driverOf, type SysTree } from './sys-tree.js';

const USB_DEVICES = '/sys/bus/usb/devices';
const CLASS_HUB = 9;

export async function readUsb(tree: SysTree, names: DeviceNames): Promise<ResourcesUsb> {
  const entries = await tree.list(USB_DEVICES);
  const found = await Promise.all(entries.map((entry) => readDevice(tree, names, entry)));
  const devices = found.filter((device) => device !== undefined);
  return { devices, total: devices.length };
}

async function readDevice(tree: SysTree, names: DeviceNames, entry: string): Promise<ResourcesUsbDevice | undefined> {
  const folder = `${USB_DEVICES}/${entry}`;
  const bus = await tree.integer(`${folder}/busnum`);
  // Interfaces are listed beside devices and have no bus number; hubs are plumbing.
  if (bus === undefined || (await hex(tree, `${folder}/bDeviceClass`)) === CLASS_HUB) return undefined;
  const [device, serial, vendorId, productId, product, speed] = await Promise.all([
    tree.integer(`${folder}/devnum`),
    tree.text(`${folder}/iSerial`),
    tree.text(`${folder}/idVendor`),
    tree.text(`${folder}/idProduct`),
    tree.text(`${folder}/product`),
    tree.text(`${folder}/speed`),
  ]);
  const named = names.device(vendorId ?? '', productId ?? '');
  return {
    bus_address: bus,
    device_address: device ?? 0,
    serial: serial ?? '',
    interfaces: await readInterfaces(tree, names, entry),
    vendor: named.vendor,
    vendor_id: vendorId ?? '',
    // What the device says of itself, before what the list says of its kind.
    product: product === undefined || product === '' ? named.product : product,
    product_id: productId ?? '',
    speed: Number(speed ?? 0) || 0,
  };
}

async function readInterfaces(tree: SysTree, names: DeviceNames, device: string): Promise<ResourcesUsbDeviceInterface[]> {
  const entries = (await tree.list(`${USB_DEVICES}/${device}`)).filter((name) => name.startsWith(device));
  return Promise.all(
    entries.map(async (name): Promise<ResourcesUsbDeviceInterface> => {
      const folder = `${USB_DEVICES}/${device}/${name}`;
      const [classId, subclassId, number, driver] = await Promise.all([
        hex(tree, `${folder}/bInterfaceClass`),
        hex(tree, `${folder}/bInterfaceSubClass`),
        hex(tree, `${folder}/bInterfaceNumber`),
        driverOf(tree, folder),
      ]);
      const named = names.class(twoDigits(classId), twoDigits(subclassId));
      return {
        class: named.class,
        class_id: classId,
        driver: driver?.name ?? '',
        driver_version: driver?.version ?? '',
        number,
        subclass: subclassId === 0 ? '' : named.subclass,
        subclass_id: subclassId,
      };
    }),
  );
}

async function hex(tree: SysTree, path: string): Promise<number> {
  const text = await tree.text(path);
  return text !== undefined && /^[0-9a-f]+$/i.test(text) ? Number.parseInt(text, 16) : 0;
}

const twoDigits = (value: number): string => value.toString(16).padStart(2, '0');
