import type { Resources } from '@incus/api/host/resources.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { appendQuery } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { useMay } from '../../api/session.js';
import { withoutEmpty } from '../../text/commands.js';

export type HostDeviceType = 'usb' | 'gpu' | 'pci';

export interface HostDevice {
  readonly label: string;
  /** The options that select it. */
  readonly options: ConfigMap;
}

/** All options that can select a device of each type. */
export const SELECTORS: Readonly<Record<HostDeviceType, readonly string[]>> = {
  usb: ['vendorid', 'productid', 'serial', 'busnum', 'devnum'],
  gpu: ['pci', 'vendorid', 'productid', 'id'],
  pci: ['address'],
};

interface Named {
  readonly vendor?: string;
  readonly product?: string;
  readonly vendor_id?: string;
  readonly product_id?: string;
}

const nameOf = ({ vendor, product, vendor_id = '', product_id = '' }: Named): string =>
  [vendor, product].filter(Boolean).join(' ') || `${vendor_id}:${product_id}`;

export function hostDevicesOf({ usb, gpu, pci }: Pick<Resources, HostDeviceType>, type: HostDeviceType): HostDevice[] {
  if (type === 'pci')
    return pci.devices.map((one) => ({
      label: `${one.pci_address} ${nameOf(one)}${one.driver && ` (driver ${one.driver})`}`,
      options: { address: one.pci_address },
    }));
  if (type === 'gpu')
    return gpu.cards.flatMap(({ pci_address: address, ...card }) =>
      address ? { label: `${address} ${nameOf(card)}`, options: { pci: address } } : [],
    );
  return usb.devices.map((one) => {
    const isAmbiguous = usb.devices.some(
      (other) => other !== one && other.vendor_id === one.vendor_id && other.product_id === one.product_id && other.serial === one.serial,
    );
    // The number changes when the device is plugged in again, so only twins get it.
    const place = isAmbiguous && { busnum: String(one.bus_address), devnum: String(one.device_address) };
    return {
      label: `${nameOf(one)} (bus ${one.bus_address}, device ${one.device_address})`,
      options: withoutEmpty({ vendorid: one.vendor_id, productid: one.product_id, serial: one.serial, ...place }),
    };
  });
}

export const isSelectedBy = (device: ConfigMap, { options }: HostDevice): boolean =>
  Object.entries(options).every(([option, value]) => device[option] === value);

/** Of a member, or else of the server that answers. It asks nothing unless the user may see them. */
export function useResources(member: string | undefined, isNeeded = true) {
  const isAllowed = useMay()('server', 'can_view_resources');
  const url = appendQuery('/1.0/resources', { target: member });
  return { isAllowed, query: useApi<Resources>(isAllowed && isNeeded ? url : undefined, { refresh: 'actions' }) };
}
