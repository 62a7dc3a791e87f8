/**
 * Properties that QEMU chooses when it creates a device, by the number of CPUs, the free USB ports or the size of a ROM file. Saved state
 * loads only into devices that have the same values, and the choice may be different by then.
 */
import { z } from 'zod';
import { invalid } from '@incus/base/fault.js';
import { entriesOf, optionsIn, withEntries } from './option-entries.js';
import { device, type Words } from './qemu-options.js';
import type { QmpClient } from '../monitor/qmp-client.js';

const NUMBERS = ['num_queues', 'num-queues', 'vectors', 'host_mtu', 'romsize'] as const;
const usbPort = z.string().regex(/^\d+(\.\d+)*$/);

/** A saved VM may come with a backup: nothing in it may add an option to QEMU's command line. */
export const SavedDevicesSchema = z.object({
  /** By QEMU's id of the device. The first release did not record them. */
  properties: z.record(z.string(), z.partialRecord(z.enum([...NUMBERS, 'port']), z.union([z.int().nonnegative(), usbPort]))).optional(),
  /** Ports of the hubs that QEMU added when the USB controller was full. */
  usbHubs: z.array(usbPort).max(32).optional(),
});

export type SavedDevices = Readonly<z.infer<typeof SavedDevicesSchema>>;

const PERIPHERAL = '/machine/peripheral';

/** QEMU's value for a number that is not set. */
const UNSET = 2 ** 32 - 1;

/** @param ids Of the devices of a running VM. */
export async function presentProperties(monitor: QmpClient, ids: readonly string[]): Promise<SavedDevices> {
  const usb = usbPortsIn(await monitor.run<string>('human-monitor-command', { 'command-line': 'info usb' }));
  const properties = await Promise.all(
    ids.map(async (id) => {
      const port = usb.find((one) => one.id === id)?.port;
      return [id, { ...(await numbersOf(monitor, `${PERIPHERAL}/${id}`)), ...(port === undefined ? {} : { port }) }] as const;
    }),
  );
  return {
    properties: Object.fromEntries(properties.filter(([, values]) => Object.keys(values).length > 0)),
    usbHubs: usb.filter(({ id, isHub }) => isHub && id === undefined).map(({ port }) => port),
  };
}

async function numbersOf(monitor: QmpClient, path: string): Promise<Record<string, number>> {
  const present = await monitor.run<readonly { readonly name: string }[]>('qom-list', { path });
  const names = NUMBERS.filter((property) => present.some(({ name }) => name === property));
  const values = await Promise.all(
    names.map(async (property) => [property, await monitor.run<number>('qom-get', { path, property })] as const),
  );
  return Object.fromEntries(values.filter(([, value]) => value !== UNSET));
}

/** QMP has no command for this. @param text Lines such as `Device 0.2, Port 4, Speed 5000 Mb/s, Product QEMU USB MSD, ID: dev-incus_a`. */
function usbPortsIn(text: string): { readonly port: string; readonly id: string | undefined; readonly isHub: boolean }[] {
  return text.split('\n').flatMap((line) => {
    const port = /, Port ([\d.]+),/.exec(line)?.[1];
    return port === undefined ? [] : [{ port, id: /, ID: (\S+)\s*$/.exec(line)?.[1], isHub: line.includes('USB Hub') }];
  });
}

/** Gives the devices of a command line the values that they had. @throws Fault `invalid` when a device of the saved VM is missing */
export function withSavedProperties(words: Words, saved: SavedDevices & { readonly places: object }): Words {
  const { properties = {}, usbHubs = [] } = saved;
  const missing = new Set(Object.keys(saved.places));
  const restored = optionsIn(words).flatMap((option): Words => {
    const id = option[0] === '-device' ? entriesOf(option).get('id') : undefined;
    if (id === undefined) return option;
    missing.delete(id);
    const values = Object.hasOwn(properties, id) ? Object.entries(properties[id] ?? {}) : [];
    const hubs = id === 'qemu_usb' ? usbHubs.flatMap((port) => device({ driver: 'usb-hub', bus: 'qemu_usb.0', port })) : [];
    return [...withEntries(option, new Map(values.map(([key, value]) => [key, String(value)]))), ...hubs];
  });
  if (missing.size > 0)
    throw invalid(
      `Devices were removed since the VM was saved (${[...missing].join(', ')}). Add or attach them again, or start with --stateless`,
    );
  return restored;
}
