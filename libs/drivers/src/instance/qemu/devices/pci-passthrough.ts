import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import type { ResourcesGpuCard } from '@incus/api/host/resources.js';
import { isFalse } from '@incus/api/values/go-text.js';
import { conflict, faultFrom, invalid } from '@incus/base/fault.js';
import { ifPresent } from '../../../host/files/if-present.js';
import { findGpuCards, longAddress } from '../../../host/devices/gpu-cards.js';
import { type PciFunction, PciFunctions, type PciKernel } from '../../../host/devices/pci-functions.js';
import { readRecord, writeRecord } from '../../../host/files/record-file.js';
import { NOBODY } from '../../../host/programs/confinement.js';
import { PCI_DEVICES } from '../../../host/resources/pci.js';
import { pciAddress, SysTree } from '../../../host/resources/sys-tree.js';
import { SharedLock } from '../../../host/shared-lock.js';
import { requireUnusedByHost } from '../../../network/links/host-use.js';
import type { PciSpec } from '../../spec/host-device.js';
import { FUNCTION_CARDS, type FunctionSettings } from '../../nics/virtual-functions.js';
import { chown, readdir, rm } from '../../../host/lanes/files.js';

/** A function of a PCI device, or a part of a card, that QEMU can open. */
export interface PassedFunction {
  /** Device of the instance. One can have several functions. */
  readonly device: string;
  readonly index: number;
  readonly source: { readonly address: string } | { readonly part: string };
  /** The card draws the guest's screen from its start. */
  readonly isVga: boolean;
  /** The guest does not see its option ROM. */
  readonly hidesRom?: true;
}

/** A function that a VM took, as recorded in its run directory. */
interface Taken extends PciFunction {
  readonly device: string;
  /** For a shared card, which stays with the host. */
  readonly part?: string;
  /** The card's previous settings for a virtual function. */
  readonly settings?: FunctionSettings | undefined;
}

/** One at a time: two VMs must not choose the same function. */
const choosing = new SharedLock();

const FILE = 'functions.json';

/** The PCI passthrough of one VM. Each function is recorded before it is taken, so that the host gets it back after any failure. */
export class PciPassthrough {
  private readonly functions: PciFunctions;

  constructor(
    private readonly runDir: string,
    private readonly key: string,
    private readonly tree = new SysTree(),
    kernel?: PciKernel,
    private readonly cards = FUNCTION_CARDS,
  ) {
    this.functions = new PciFunctions(tree, kernel);
  }

  /** @throws Fault naming the device. The caller gives back the functions that were taken before. */
  take(specs: readonly PciSpec[]): Promise<PassedFunction[]> {
    return choosing.exclusive(async () => {
      const passed: PassedFunction[] = [];
      for (const spec of specs) passed.push(...(await named(spec, () => this.takeOne(spec))));
      // Other functions of the IOMMU group may be passed through, too.
      for (const spec of specs)
        for (const { device, source } of passed)
          if (device === spec.device && 'address' in source) await named(spec, () => this.functions.requireApart(source.address));
      return passed;
    });
  }

  /** Lets a QEMU that has dropped its rights open the functions. */
  async open(passed: readonly PassedFunction[]): Promise<void> {
    for (const { source } of passed) if ('address' in source) await chown(await this.groupFile(source.address), NOBODY, NOBODY);
  }

  /** Safe to repeat. @param device Default: all. */
  async giveBack(device?: string): Promise<void> {
    const taken = await this.taken();
    const isOver = (one: Taken): boolean => device === undefined || one.device === device;
    for (const one of taken.filter(isOver).reverse()) {
      if (one.part !== undefined) await this.functions.removePart(one.part);
      else {
        await this.functions.giveBack(one);
        if (one.settings !== undefined) await this.cards.restore(one.settings);
        // There still is one where the function was set aside for VMs.
        await ifPresent(chown(await this.groupFile(one.address), 0, 0));
      }
    }
    await this.record(taken.filter((one) => !isOver(one)));
  }

  private async takeOne(spec: PciSpec): Promise<PassedFunction[]> {
    const { device, wanted, virtualFunction, hwaddr = '' } = spec;
    const { parent = '' } = wanted;
    if (spec.kind === 'card-part') return [await this.takePart(device, wanted)];
    const main = await this.chosen(spec);
    const isCard = spec.kind === 'card' || spec.kind === 'card-function';
    const addresses = [main, ...(isCard ? await this.functions.siblings(main) : [])];
    for (const address of addresses) {
      await this.requireFree(address);
      for (const name of await this.interfacesOf(address)) await requireUnusedByHost(name, this.tree);
      const found = await this.functions.describe(address);
      const settings = virtualFunction && (await this.cards.settings(virtualFunction.parent, parent));
      await this.record([...(await this.taken()), { device, ...found, settings }]);
      // The card speaks for the function only while the host has it.
      if (virtualFunction !== undefined) await this.cards.prepare(parent, virtualFunction, hwaddr);
      await this.functions.take(found);
    }
    // VFIO has the VGA regions on x86 only.
    const isVga = process.arch === 'x64' && spec.kind === 'card' && (await this.tree.exists(`${PCI_DEVICES}/${main}/boot_vga`));
    const rom = isFalse(wanted['firmware']) ? ({ hidesRom: true } as const) : {};
    return addresses.map((address, index) => ({ device, index, source: { address }, isVga: isVga && index === 0, ...rom }));
  }

  /** The PCI address of the configured function. */
  private async chosen({ kind, wanted }: PciSpec): Promise<string> {
    if (kind === 'function') return longAddress(wanted['address'] ?? '');
    if (kind === 'interface') return this.behindInterface(wanted['parent'] ?? '');
    const cards = await findGpuCards(this.tree, wanted);
    if (kind === 'card-function') return freeFunction(cards);
    const [card, second] = cards;
    if (card === undefined) throw noCard();
    if (second !== undefined) throw invalid('Several graphics cards match: choose one with "pci"');
    if (card.pci_address === undefined) throw invalid('The graphics card is not on the PCI bus');
    return card.pci_address;
  }

  private async behindInterface(name: string): Promise<string> {
    const folder = `/sys/class/net/${name}`;
    if (!(await this.tree.exists(folder))) throw invalid(`Parent device '${name}' doesn't exist`);
    const address = (await this.tree.exists(`${folder}/device`)) ? await pciAddress(this.tree, folder) : undefined;
    if (address !== undefined) return address;
    throw invalid(`Network interface "${name}" is not on the PCI bus: use nictype=macvlan, or a device of type "usb" for one on USB`);
  }

  /** The network interfaces of a function. Those of a virtio device are one level down. */
  private async interfacesOf(address: string): Promise<string[]> {
    const folder = `${PCI_DEVICES}/${address}`;
    const virtio = (await this.tree.list(folder)).filter((name) => /^virtio\d+$/.test(name)).map((name) => `${folder}/${name}`);
    return (await Promise.all([folder, ...virtio].map((device) => this.tree.list(`${device}/net`)))).flat();
  }

  private async takePart(device: string, wanted: PciSpec['wanted']): Promise<PassedFunction> {
    const cards = await findGpuCards(this.tree, wanted);
    if (cards.length === 0) throw noCard();
    const profile = wanted['mdev'] ?? '';
    const places = cards.flatMap((card) => [card, ...(card.sriov?.vfs ?? [])]);
    const offers = places.filter(({ mdev }) => mdev?.[profile] !== undefined);
    if (offers.length === 0) {
      const profiles = [...new Set(places.flatMap(({ mdev }) => Object.keys(mdev ?? {})))];
      throw invalid(
        `The card has no mdev profile "${profile}"${profiles.length === 0 ? ', nor any other' : `: it has ${profiles.join(', ')}`}`,
      );
    }
    const address = offers.find(({ mdev }) => (mdev?.[profile]?.available ?? 0) > 0)?.pci_address;
    if (address === undefined) throw invalid(`No more parts of the card are free for mdev profile "${profile}"`);
    const part = randomUUID();
    await this.record([...(await this.taken()), { device, address, driver: '', part }]);
    await this.functions.createPart(address, profile, part);
    return { device, index: 0, source: { part }, isVga: false };
  }

  /** @throws Fault `conflict` naming the instance that has it */
  private async requireFree(address: string): Promise<void> {
    for (const key of await readdir(this.runDir)) {
      const taken = await takenBy(join(this.runDir, key, FILE));
      if (taken.some((one) => one.part === undefined && one.address === address))
        throw conflict(`PCI device ${address} is in use by instance "${key}"`);
    }
  }

  private async groupFile(address: string): Promise<string> {
    return `${this.tree.root}/dev/vfio/${await this.functions.group(address)}`;
  }

  private taken(): Promise<Taken[]> {
    return takenBy(join(this.runDir, this.key, FILE));
  }

  private async record(taken: readonly Taken[]): Promise<void> {
    const file = join(this.runDir, this.key, FILE);
    if (taken.length === 0) await rm(file, { force: true });
    else await writeRecord(file, taken);
  }
}

async function takenBy(file: string): Promise<Taken[]> {
  return (await readRecord<Taken[]>(file)) ?? [];
}

const noCard = (): Error => invalid('No graphics card of the host matches: see "incus info --resources"');

/** Chooses from the card with the most free functions. A free function has no driver. */
function freeFunction(cards: readonly ResourcesGpuCard[]): string {
  if (cards.length === 0) throw noCard();
  const free = cards.map(({ sriov }) => (sriov?.vfs ?? []).filter(({ driver, pci_address }) => !driver && pci_address !== undefined));
  const [most] = free.sort((a, b) => b.length - a.length);
  const address = most?.[0]?.pci_address;
  if (address === undefined)
    throw invalid('No virtual function of the card is free: make some with its sriov_numvfs in /sys/bus/pci/devices');
  return address;
}

async function named<T>({ device }: PciSpec, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw faultFrom(`Failed to start device "${device}"`, error);
  }
}
