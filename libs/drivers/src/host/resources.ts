import { faultFrom } from '@incus/base/fault.js';
import type { Resources } from '@incus/api/host/resources.js';
import { readCpu } from './resources/cpu.js';
import { DeviceNames } from './resources/device-names.js';
import { readDisks } from './resources/disks.js';
import { readGpu } from './resources/gpu.js';
import { readLoad } from './resources/load.js';
import { readMemory } from './resources/memory.js';
import { readNetworkCards } from './resources/network-cards.js';
import { readPci } from './resources/pci.js';
import { readSerial } from './resources/serial.js';
import { SysTree } from './resources/sys-tree.js';
import { readSystem, systemType } from './resources/system.js';
import { readUsb } from './resources/usb.js';

export interface ResourcesOptions {
  /** The native helper, for what sysfs does not tell about network ports. */
  readonly sidecarPath?: string;
  /** Where `/sys`, `/proc` and `/dev` are, for tests. */
  readonly root?: string;
}

/** The hardware of this host. */
export class HostResources {
  private readonly tree: SysTree;
  /** It takes two programs to find out, and never changes. */
  private type: Promise<string> | undefined;

  constructor(private readonly options: ResourcesOptions = {}) {
    this.tree = new SysTree(options.root);
  }

  async read(): Promise<Resources> {
    const { tree } = this;
    this.type ??= systemType();
    const [pciNames, usbNames] = await Promise.all([DeviceNames.pci(tree), DeviceNames.usb(tree)]);
    const [cpu, memory, gpu, network, storage, usb, pci, system, load, serial] = await Promise.all([
      attempt('CPU', readCpu(tree)),
      attempt('memory', readMemory(tree)),
      attempt('GPU', readGpu(tree, pciNames)),
      attempt('network', readNetworkCards(tree, { names: pciNames, sidecarPath: this.options.sidecarPath })),
      attempt('storage', readDisks(tree)),
      attempt('USB', readUsb(tree, usbNames)),
      attempt('PCI', readPci(tree, pciNames)),
      attempt('system', readSystem(tree, await this.type)),
      attempt('load', readLoad(tree)),
      attempt('serial device', readSerial(tree, usbNames)),
    ]);
    return { cpu, memory, gpu, network, storage, usb, pci, system, load, serial };
  }
}

async function attempt<T>(what: string, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    throw faultFrom(`Failed to retrieve ${what} information`, error);
  }
}
