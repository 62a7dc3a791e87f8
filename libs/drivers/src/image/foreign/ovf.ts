/** Reads the description of a VM in an OVA: OVF 1 and 2 (DMTF DSP0243), with the extensions of VMware and VirtualBox. */
import type { XmlElement } from '@rgrove/parse-xml';
import { type Fault, invalid, messageOf } from '@incus/base/fault.js';
import { xmlRoot } from '../../documents/xml-root.js';

export interface OvfFile {
  readonly name: string;
  /** As it is in the archive. Undefined: not stated. */
  readonly bytes: number | undefined;
}

/** A disk without a file is empty. */
export type OvfDisk = { readonly file: OvfFile } | { readonly file?: undefined; readonly bytes: number };

export interface OvfMachine {
  readonly name: string;
  readonly cpus: number | undefined;
  readonly memoryBytes: number | undefined;
  /** Undefined: not stated. */
  readonly firmware: 'bios' | 'efi' | 'secure-boot' | undefined;
  readonly isWindows: boolean;
  /** The boot disk is first. */
  readonly disks: readonly OvfDisk[];
  /** Hardware that an instance does not get from the image, for the user. */
  readonly notes: readonly string[];
}

/** Values of CIM's `ResourceType`. */
const [CPU, MEMORY, NIC, FLOPPY, CD, DVD, DISK, LOGICAL_DISK] = ['3', '4', '10', '14', '15', '16', '17', '31'];
/** Values of CIM's `OSType`. */
const WINDOWS_IDS = /^(58|67|69|7[0-7]|103|105|11[1-7]|12[0-2])$/;
const ITEMS_MAX = 1000;
const UNIT_POWERS: Readonly<Record<string, number>> = { byte: 0, kilobyte: 10, kb: 10, megabyte: 20, mb: 20, gigabyte: 30, gb: 30 };

const malformed = (what: string): Fault => invalid(`Invalid OVF description: ${what}`);
const local = (name: string): string => name.slice(name.indexOf(':') + 1);

/** Producers choose their own prefixes, and the local names that matter here are unique. */
class Node {
  constructor(private readonly element: XmlElement) {}

  get text(): string {
    return this.element.text.trim();
  }

  attribute(name: string): string {
    return Object.entries(this.element.attributes).find(([key]) => local(key) === name)?.[1] ?? '';
  }

  children(...names: readonly string[]): Node[] {
    return this.element.children.flatMap((child) => ('attributes' in child && names.includes(local(child.name)) ? [new Node(child)] : []));
  }

  /** All elements at the end of a path. */
  at(...path: readonly string[]): Node[] {
    return path.reduce<Node[]>((nodes, name) => nodes.flatMap((node) => node.children(name)), [this]);
  }

  field(name: string): string {
    return this.children(name)[0]?.text ?? '';
  }
}

/** @throws Fault `invalid` */
export async function readOvf(document: Buffer): Promise<OvfMachine> {
  let root: XmlElement | null;
  try {
    root = await xmlRoot(new TextDecoder(document[0] === 0xff ? 'utf-16le' : 'utf-8').decode(document));
  } catch (error) {
    throw malformed(messageOf(error).split('\n', 1)[0] ?? '');
  }
  if (root === null || local(root.name) !== 'Envelope') throw malformed('it has no Envelope');
  return machineOf(new Node(root));
}

function machineOf(envelope: Node): OvfMachine {
  const [system, ...others] = [...envelope.at('VirtualSystem'), ...envelope.at('VirtualSystemCollection', 'VirtualSystem')];
  if (system === undefined) throw malformed('it has no VirtualSystem');
  if (others.length > 0) throw invalid(`The OVA holds ${others.length + 1} VMs. Export each of them by itself`);
  const [hardware] = system.at('VirtualHardwareSection');
  const items = itemsOf(envelope, hardware);
  if (items.length > ITEMS_MAX) throw malformed(`it has more than ${ITEMS_MAX} items`);
  const ofType = (...types: readonly string[]): Node[] => items.filter((item) => types.includes(item.field('ResourceType')));
  const [[cpu], [memory]] = [ofType(CPU), ofType(MEMORY)];
  const nics = ofType(NIC).length;
  const media = ofType(FLOPPY, CD, DVD).flatMap((item) => fileOf(envelope, idOf(item))?.name ?? []);
  return {
    name: system.field('Name') || system.attribute('id'),
    cpus: cpu && quantity(cpu.field('VirtualQuantity'), 'byte', 'the number of CPUs'),
    memoryBytes: memory && quantity(memory.field('VirtualQuantity'), memory.field('AllocationUnits') || 'MB', 'the memory'),
    firmware: firmwareOf(system, hardware),
    isWindows: system.at('OperatingSystemSection').some(namesWindows),
    disks: disksOf(envelope, inBusOrder(ofType(DISK, LOGICAL_DISK))),
    notes: [
      ...(nics > 1 ? [`The VM had ${nics} NICs. Instances get those of their profiles; add more with "incus config device add"`] : []),
      ...media.map(
        (name) => `The medium ${JSON.stringify(name)} is not imported. Extract it with tar, then use "incus storage volume import"`,
      ),
      ...(items.some((item) => /vtpm/i.test(item.field('ResourceSubType')))
        ? ['The VM had a TPM, whose keys are not in the OVA. Add a new one with "incus config device add NAME tpm tpm"']
        : []),
    ],
  };
}

/** An appliance may come in several sizes: its default counts. Items that state a minimum or a maximum are no hardware. */
function itemsOf(envelope: Node, hardware: Node | undefined): Node[] {
  const sizes = envelope.at('DeploymentOptionSection', 'Configuration');
  const chosen = (sizes.find((size) => /^(true|1)$/.test(size.attribute('default'))) ?? sizes[0])?.attribute('id') ?? '';
  const items = (hardware?.children('Item', 'StorageItem', 'EthernetPortItem') ?? []).filter((item) =>
    ['', 'normal'].includes(item.attribute('bound')),
  );
  const special = items.filter((item) => chosen !== '' && item.attribute('configuration').split(/\s+/).includes(chosen));
  const replaced = new Set(special.map((item) => item.field('InstanceID')));
  const isSpecial = new Set(special);
  return items.filter((item) => isSpecial.has(item) || (item.attribute('configuration') === '' && !replaced.has(item.field('InstanceID'))));
}

/** @param units As "byte * 2^20" or "MegaBytes". */
function quantity(amount: string, units: string, what: string): number {
  const compact = units.toLowerCase().replaceAll(/\s/g, '');
  const [, base, power] = /^bytes?\*(2|10)\^(\d+)$/.exec(compact) ?? [];
  const factor = base === undefined ? 2 ** Number(UNIT_POWERS[compact.replace(/s$/, '')]) : Number(base) ** Number(power);
  const value = /^\d+$/.test(amount) ? Number(amount) * factor : Number.NaN;
  if (!Number.isSafeInteger(value) || value === 0) throw malformed(`cannot read ${what}`);
  return value;
}

function firmwareOf(system: Node, hardware: Node | undefined): OvfMachine['firmware'] {
  const settings = hardware?.children('Config', 'ExtraConfig') ?? [];
  const setting = (key: string): string => settings.find((node) => node.attribute('key') === key)?.attribute('value') ?? '';
  const stated = setting('firmware') || (system.at('Machine', 'Hardware', 'Firmware')[0]?.attribute('type') ?? '');
  if (!/^efi/i.test(stated)) return stated === '' ? undefined : 'bios';
  const isSecure = ['bootOptions.efiSecureBootEnabled', 'uefi.secureBoot.enabled'].some((key) => /^true$/i.test(setting(key)));
  return isSecure ? 'secure-boot' : 'efi';
}

const namesWindows = (section: Node): boolean =>
  WINDOWS_IDS.test(section.attribute('id')) ||
  [section.attribute('osType'), section.field('OSType'), section.field('Description')].some((text) => /^win|\bwindows/i.test(text));

/** By controller, then by the address on it: firmware tries the disks in this order. */
function inBusOrder(disks: readonly Node[]): Node[] {
  const places = disks.map((disk) => ({ disk, parent: disk.field('Parent'), address: Number(disk.field('AddressOnParent')) || 0 }));
  const parents = [...new Set(places.map(({ parent }) => parent))];
  return places.sort((a, b) => parents.indexOf(a.parent) - parents.indexOf(b.parent) || a.address - b.address).map(({ disk }) => disk);
}

/** Of "ovf:/disk/ID" or "ovf:/file/ID". */
const idOf = (item: Node): string => item.field('HostResource').replace(/^(ovf:)?\/(disk|file)\//, '');

function fileOf(envelope: Node, id: string): OvfFile | undefined {
  const file = envelope.at('References', 'File').find((node) => node.attribute('id') === id);
  if (file === undefined) return undefined;
  if (file.attribute('chunkSize') !== '') throw invalid('The files of the OVA are split into chunks. Export the VM without a chunk size');
  return { name: file.attribute('href'), bytes: /^\d+$/.test(file.attribute('size')) ? Number(file.attribute('size')) : undefined };
}

export const DISKS_MAX = 64;

/** Disks that no item attaches come last, unless they belong to another size of the appliance and are empty. */
function disksOf(envelope: Node, items: readonly Node[]): OvfDisk[] {
  const listed = new Map(envelope.at('DiskSection', 'Disk').map((disk) => [disk.attribute('diskId'), disk]));
  const withData = [...listed].filter(([, disk]) => disk.attribute('fileRef') !== '').map(([id]) => id);
  const ids = [...new Set([...items.map(idOf), ...withData])];
  if (ids.length > DISKS_MAX) throw invalid(`The OVA has more than ${DISKS_MAX} disks`);
  return ids.map((id) => {
    const disk = listed.get(id);
    if (disk !== undefined && disk.attribute('parentRef') !== '')
      throw invalid('A disk of the OVA holds only the changes to another disk. Delete the snapshots of the VM and export it again');
    if (disk?.attribute('fileRef') === '')
      return { bytes: quantity(disk.attribute('capacity'), disk.attribute('capacityAllocationUnits') || 'byte', 'the size of a disk') };
    const file = fileOf(envelope, disk?.attribute('fileRef') ?? id);
    if (file === undefined) throw malformed(`the disk ${JSON.stringify(id)} has no file`);
    return { file };
  });
}
