import { Fault, faultFrom, invalid } from '@incus/base/fault.js';
import { loadKernelModules } from '../kernel/kernel.js';
import { PCI_DEVICES } from '../resources/pci.js';
import { SysTree } from '../resources/sys-tree.js';
import { writeFile } from '../lanes/files.js';

/** The kernel's driver for functions that a virtual machine has. */
const VFIO = 'vfio-pci';

/** Drivers that other functions of the IOMMU group may have when one is passed, by the kernel's rule. */
const HARMLESS: ReadonlySet<string> = new Set(['', VFIO, 'pci-stub', 'pcieport']);

/** How a function of a PCI device was before an instance got it. */
export interface PciFunction {
  /** Such as `0000:01:00.0`. */
  readonly address: string;
  /** Empty where the host had none for it. */
  readonly driver: string;
}

/** What changes the kernel's mind about hardware; replaced in tests. */
export interface PciKernel {
  write(path: string, text: string): Promise<void>;
  loadModule(name: string): Promise<void>;
}

const KERNEL: PciKernel = { write: (path, text) => writeFile(path, text), loadModule: loadKernelModules };

/** Of a part of a shared card. */
export const partPath = (uuid: string): string => `/sys/bus/mdev/devices/${uuid}`;

/** Hands functions of PCI devices over to virtual machines and back to the host. */
export class PciFunctions {
  constructor(
    private readonly tree = new SysTree(),
    private readonly kernel = KERNEL,
  ) {}

  /** @throws Fault `invalid` when the host does not have it, or has no IOMMU to keep it apart */
  async describe(address: string): Promise<PciFunction> {
    if (!(await this.tree.exists(`${PCI_DEVICES}/${address}`)))
      throw invalid(`The host has no PCI device ${address}: see "incus info --resources"`);
    if ((await this.group(address)) === undefined)
      throw invalid(
        `PCI device ${address} cannot be passed without an IOMMU: enable VT-d or AMD-Vi in the host's firmware, and on Intel start its kernel with intel_iommu=on`,
      );
    return { address, driver: await this.driverOf(address) };
  }

  /** Other functions of the same device that the IOMMU does not keep apart from this one, such as the sound of a graphics card. */
  async siblings(address: string): Promise<string[]> {
    const slot = address.slice(0, address.lastIndexOf('.') + 1);
    return (await this.neighbours(address)).filter((other) => other.startsWith(slot));
  }

  /** Takes a function away from the host's driver. @throws Fault */
  async take({ address, driver }: PciFunction): Promise<void> {
    if (driver === VFIO) return;
    await this.kernel.loadModule(VFIO).catch((error: unknown) => {
      throw faultFrom('Passing PCI devices needs the kernel module vfio-pci', error);
    });
    await this.bind(address, VFIO);
    if ((await this.driverOf(address)) !== VFIO)
      throw new Fault('internal', `The kernel did not hand over PCI device ${address}: see its log with "dmesg"`);
  }

  /** @throws Fault `invalid` when the host uses a device that can only be passed together with this one */
  async requireApart(address: string): Promise<void> {
    for (const other of await this.neighbours(address)) {
      const driver = await this.driverOf(other);
      if (HARMLESS.has(driver)) continue;
      throw invalid(
        `PCI device ${address} is in IOMMU group ${await this.group(address)} with ${other}, which the host uses (${driver}): pass that one as well, or put the card into another slot`,
      );
    }
  }

  /** Safe to repeat, and for a device that is gone. */
  async giveBack({ address, driver }: PciFunction): Promise<void> {
    if (driver === VFIO || !(await this.tree.exists(`${PCI_DEVICES}/${address}`))) return;
    if ((await this.driverOf(address)) !== driver) await this.bind(address, driver);
    // Bound by name, as it may have been by hand; from now on the kernel chooses again.
    await this.override(address, '');
  }

  /** Makes a part of a card that can be shared. @param profile Such as `i915-GVTg_V5_4`. */
  async createPart(address: string, profile: string, uuid: string): Promise<void> {
    await this.kernel.write(`${this.tree.root}${PCI_DEVICES}/${address}/mdev_supported_types/${profile}/create`, uuid);
  }

  /** Safe to repeat. */
  async removePart(uuid: string): Promise<void> {
    if (await this.tree.exists(partPath(uuid))) await this.kernel.write(`${this.tree.root}${partPath(uuid)}/remove`, '1\n');
  }

  /** Number of the group of devices that the IOMMU cannot tell apart. */
  group(address: string): Promise<string | undefined> {
    return this.tree.target(`${PCI_DEVICES}/${address}/iommu_group`);
  }

  /** Empty: none. */
  private async driverOf(address: string): Promise<string> {
    return (await this.tree.target(`${PCI_DEVICES}/${address}/driver`)) ?? '';
  }

  private async neighbours(address: string): Promise<string[]> {
    return (await this.tree.list(`${PCI_DEVICES}/${address}/iommu_group/devices`)).filter((other) => other !== address);
  }

  /** @param driver Empty: none. */
  private async bind(address: string, driver: string): Promise<void> {
    const { root } = this.tree;
    await this.override(address, driver);
    if (await this.tree.exists(`${PCI_DEVICES}/${address}/driver`))
      await this.kernel.write(`${root}${PCI_DEVICES}/${address}/driver/unbind`, address);
    if (driver !== '') await this.kernel.write(`${root}/sys/bus/pci/drivers_probe`, address);
  }

  /** A line by itself takes back what was said before. */
  private override(address: string, driver: string): Promise<void> {
    return this.kernel.write(`${this.tree.root}${PCI_DEVICES}/${address}/driver_override`, `${driver}\n`);
  }
}
