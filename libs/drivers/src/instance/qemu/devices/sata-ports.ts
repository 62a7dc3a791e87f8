import { invalid } from '@incus/base/fault.js';
import type { DiskSpec } from '../../spec/disk.js';
import type { QemuObject } from '../guest-agents.js';
import { placeIn, type VmLayout } from '../hardware/vm-layout.js';
import { deviceId } from '../options/qemu-names.js';

const PORTS = 6;
/** The chipset's controller, and the eight functions of one slot. */
const DISKS_MAX = 9 * PORTS;
/** Of the root bus: above those of the PCI Express ports. */
const SLOT = '18';

/** Gives out the ports of AHCI controllers in the order in which a guest finds them. That of the chipset, in slot 1f, is the last. */
export class SataPorts {
  /** The further controllers, which have to come before their disks. */
  readonly controllers: QemuObject[];
  private used = 0;

  /** @param layout Of a VM that resumes. @throws Fault `invalid` */
  constructor(
    disks: readonly DiskSpec[],
    architecture: string,
    private readonly layout: VmLayout | undefined,
  ) {
    const sata = disks.filter(({ bus }) => bus === 'sata');
    const [first] = sata;
    if (first !== undefined && architecture !== 'x86_64')
      throw invalid(`Disk "${first.device}" has io.bus=sata, which only x86_64 VMs support. Use nvme`);
    if (sata.length > DISKS_MAX) throw invalid(`A VM has at most ${DISKS_MAX} SATA disks. Use a different io.bus for the others`);
    this.controllers = Array.from({ length: Math.max(0, Math.ceil(sata.length / PORTS) - 1) }, (_, index) => ({
      ...{ driver: 'ich9-ahci', id: `qemu_sata${index + 1}`, bus: 'pcie.0', addr: `${SLOT}.${index}` },
      ...(index === 0 ? { multifunction: true } : {}),
    }));
  }

  /** Empty for a disk on a different bus. */
  placeOf({ device, bus }: DiskSpec): QemuObject {
    if (bus !== 'sata') return {};
    const saved = this.layout === undefined ? undefined : placeIn(this.layout, deviceId(device));
    if (saved !== undefined && 'bus' in saved) return { bus: saved.bus };
    const [controller, port] = [Math.floor(this.used / PORTS), this.used++ % PORTS];
    return { bus: `${controller === this.controllers.length ? 'ide' : `qemu_sata${controller + 1}`}.${port}` };
  }
}

/** QEMU can neither add nor remove a SATA disk while the guest runs. @throws Fault `invalid` */
export function refuseSataHotplug(disks: readonly DiskSpec[]): void {
  const sata = disks.find(({ bus }) => bus === 'sata');
  if (sata !== undefined)
    throw invalid(`SATA disk "${sata.device}" cannot be added, removed or changed while the VM runs. Stop the VM first`);
}
