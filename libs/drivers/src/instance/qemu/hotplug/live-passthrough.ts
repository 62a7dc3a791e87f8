import { invalid } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { runOk } from '../../../host/programs/process.js';
import { replacements } from '../../spec/device-changes.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { pciSpecs, type PciSpec, type UsbSpec } from '../../spec/host-device.js';
import type { Hotplug } from './hotplug.js';
import type { PciPassthrough } from '../devices/pci-passthrough.js';
import { usbId } from '../devices/qemu-passthrough.js';

type Hardware = Pick<VmSpec, 'usbs' | 'pcis' | 'nics'>;

/** A VM that runs, or is about to. */
export interface RunningHardware {
  readonly live: Hotplug;
  readonly functions: PciPassthrough;
  readonly pid: number;
}

/** PCI passthrough pins all of the guest's memory for DMA, so this lifts QEMU's limit of locked memory. */
export const lockMemory = async (pid: number): Promise<void> =>
  void (await runOk(['prlimit', '--pid', String(pid), '--memlock=unlimited:unlimited']));

/** Adds and removes passthrough devices of a running guest. */
export async function changeHardware(
  { live, functions, pid }: RunningHardware,
  before: Hardware,
  after: Hardware,
  undo: Undo,
): Promise<void> {
  const pcis = replacements(pciSpecs(before), pciSpecs(after));
  for (const { device, kind } of [...pcis.removed, ...pcis.added])
    if (kind !== 'function' && kind !== 'interface')
      throw invalid(`Device "${device}" is a GPU, which cannot be hotplugged. Stop the VM to add or remove it`);
  const add = async (spec: PciSpec): Promise<void> => {
    const passed = await functions.take([spec]);
    await lockMemory(pid);
    await functions.open(passed);
    for (const one of passed) await live.addFunction(one);
  };
  const remove = async ({ device }: PciSpec): Promise<void> => {
    await live.removeFunction(device);
    await functions.giveBack(device);
  };
  undo.add('restore USB devices', () => followUsb(live, before.usbs));
  await followUsb(live, after.usbs);
  for (const pci of pcis.removed) {
    undo.add(`add ${pci.device} again`, () => add(pci));
    await remove(pci);
  }
  for (const pci of pcis.added) {
    undo.add(`remove ${pci.device}`, () => remove(pci));
    await add(pci);
  }
}

/** Compares with the guest's actual devices, which may have changed while no daemon ran. */
async function followUsb(live: Hotplug, wanted: readonly UsbSpec[]): Promise<void> {
  const present = await live.usbDevices();
  for (const id of present) if (!wanted.some((usb) => usbId(usb) === id)) await live.removeUsb(id);
  for (const usb of wanted) if (!present.includes(usbId(usb))) await live.addUsb(usb);
}
