/** Reads OVF 0.9, 1 and 2 (DMTF DSP0243), with the extensions of VMware and VirtualBox. */
import type { XmlElement } from '@rgrove/parse-xml';
import { invalid, messageOf } from '@incus/base/fault.js';
import { guestText } from '@incus/base/guest-files.js';
import { xmlRoot } from '../../documents/xml-root.js';
import type { Guest } from './guest.js';
import { BOOKKEEPING, Items, nonEmpty, sourced, uuidOf } from './items.js';
import { CPU, disksOf, instanceIdOf, MEMORY, nicsOf, ofType, type OvfSystem } from './ovf-hardware.js';
import { quantity, remarkOnOtherHardware, resourceOf } from './ovf-hardware.js';
import { allOf, malformed, Node } from './ovf-node.js';

const GUESTS_MAX = 32;
const HARDWARE_MAX = 1000;
const ITEM_KINDS = ['Item', 'StorageItem', 'EthernetPortItem'];
/** Values of CIM's `OSType`. */
const WINDOWS_IDS = /^(58|67|69|7[0-7]|103|105|11[1-7]|12[0-2])$/;

/** @throws Fault `invalid` */
export async function readOvf(document: Buffer): Promise<Guest[]> {
  let root: XmlElement | null;
  try {
    root = await xmlRoot(guestText(document));
  } catch (error) {
    throw malformed(messageOf(error).split('\n', 1)[0] ?? '');
  }
  const envelope = root;
  if (envelope === null || !/(^|:)Envelope$/.test(envelope.name)) throw malformed('it has no Envelope');
  const { length } = systemsIn(new Node(envelope, () => undefined));
  if (length === 0) throw malformed('it has no VirtualSystem');
  if (length > GUESTS_MAX) throw invalid(`The OVF description has more than ${GUESTS_MAX} VMs. Export fewer at a time`);
  return Array.from({ length }, (_, index) => guestOf(envelope, index));
}

const collectionsIn = (node: Node): Node[] => [node, ...node.children('VirtualSystemCollection').flatMap(collectionsIn)];
/** In the order of the document. */
const systemsIn = (node: Node): Node[] =>
  node.children('VirtualSystem', 'VirtualSystemCollection').flatMap((one) => (one.kind === 'VirtualSystem' ? [one] : systemsIn(one)));

function guestOf(root: XmlElement, index: number): Guest {
  const items = new Items();
  let seen = 0;
  // Each VM reports its own items.
  const envelope = new Node(root, (kind) => (kind === 'VirtualSystem' && seen++ !== index ? undefined : items));
  const systems = systemsIn(envelope);
  const system = systems[index] ?? envelope;
  const size = sizeOf(envelope);
  const products = [system, ...collectionsIn(envelope)].flatMap((node) => node.children('ProductSection'));
  const properties = products.flatMap((product) => product.children('Property'));
  const property = (key: string): string => {
    const found = properties.find((one) => one.attribute('key') === key);
    return (found?.children('Value').find((value) => isFor(value, size)) ?? found)?.attribute('value') ?? '';
  };
  const vm = { items, envelope, system, hardware: hardwareOf(system, size, items), property };
  items.omit(allOf(properties), 'The guest gets no OVF environment. Set this property in the guest');
  const drives = systems.flatMap((one) => one.children('VirtualHardwareSection').flatMap((section) => section.children(...ITEM_KINDS)));
  const attached = new Set(index === 0 ? drives.map(resourceOf) : envelope.at('DiskSection', 'Disk').map((one) => one.attribute('diskId')));
  // Before the disks: the first remark on an item counts, and a medium may be listed among them.
  remarkOnOtherHardware(vm);
  const [disks, nics] = [disksOf(vm, attached), nicsOf(vm)];
  items.skip([...envelope.from('buildId', 'version'), ...allOf(system.at('VirtualHardwareSection', 'System'))], BOOKKEEPING);
  const [annotation] = system.children('AnnotationSection');
  const [machine] = system.children('Machine');
  const tpms = [
    ...vm.hardware.filter((item) => /vtpm/i.test(item.field('ResourceSubType'))),
    ...system.at('Machine', 'Hardware', 'TrustedPlatformModule').filter((one) => one.attribute('type') === 'v2_0'),
  ];
  return items.complete({
    format: 'ovf',
    type: 'virtual-machine',
    name: sourced(nonEmpty(system.field('Name') || system.attribute('id')), system.from('id', 'Name')),
    notes: annotation && sourced(nonEmpty(annotation.field('Annotation')), annotation.all),
    ...systemOf(system),
    cpus: amountOf(vm, CPU, 'the number of CPUs'),
    memoryBytes: amountOf(vm, MEMORY, 'the memory'),
    firmware: firmwareOf(system),
    tpm: tpms.length === 0 ? undefined : { value: '', from: allOf(tpms) },
    uuid: machine && sourced(uuidOf(machine.attribute('uuid')), machine.from('uuid')),
    disks,
    nics,
    bootOrder: bootOrderOf(system, [...disks, ...nics]),
  });
}

/** An appliance may come in several sizes: its default counts. */
function sizeOf(envelope: Node): string {
  const sizes = envelope.at('DeploymentOptionSection', 'Configuration');
  return (sizes.find((size) => /^(true|1)$/.test(size.attribute('default'))) ?? sizes[0])?.attribute('id') ?? '';
}

const isFor = (node: Node, size: string): boolean => size !== '' && node.attribute('configuration').split(/\s+/).includes(size);

/** Items that state a minimum or a maximum are no hardware. */
function hardwareOf(system: Node, size: string, items: Items): Node[] {
  const listed = system.children('VirtualHardwareSection')[0]?.children(...ITEM_KINDS) ?? [];
  if (listed.length > HARDWARE_MAX) throw malformed(`it has more than ${HARDWARE_MAX} items`);
  const normal = listed.filter((item) => ['', 'normal'].includes(item.attribute('bound')));
  const replaced = new Set(normal.filter((item) => isFor(item, size)).map(instanceIdOf));
  const chosen = normal.filter(
    (item) => isFor(item, size) || (item.attribute('configuration') === '' && !replaced.has(instanceIdOf(item))),
  );
  const unused = [
    ...listed.filter((item) => !chosen.includes(item)).map((item) => item.all),
    ...chosen.map((item) => item.from('configuration')),
  ];
  items.skip(unused.flat(), size === '' ? 'A bound, not a setting' : `The appliance gets its default size ${JSON.stringify(size)}`);
  return chosen;
}

function amountOf(vm: OvfSystem, type: string, what: string): Guest['cpus'] {
  const [item] = ofType(vm, type);
  if (item === undefined) return undefined;
  const value = quantity(item.field('VirtualQuantity'), type === CPU ? 'byte' : item.field('AllocationUnits') || 'MB');
  if (value === undefined) throw malformed(`cannot read ${what}`);
  return { value, from: item.from('ResourceType', 'VirtualQuantity', 'AllocationUnits') };
}

function firmwareOf(system: Node): Guest['firmware'] {
  const settings = system.children('VirtualHardwareSection')[0]?.children('Config', 'ExtraConfig') ?? [];
  const withKey = (...keys: readonly string[]): Node[] => settings.filter((node) => keys.includes(node.attribute('key')));
  const [stated] = [...withKey('firmware'), ...system.at('Machine', 'Hardware', 'Firmware')];
  if (stated === undefined) return undefined;
  const secure = withKey('bootOptions.efiSecureBootEnabled', 'uefi.secureBoot.enabled');
  const isSecure = secure.some((node) => /^true$/i.test(node.attribute('value')));
  const isEfi = /^efi/i.test(stated.attribute('value') || stated.attribute('type'));
  return { value: isEfi ? (isSecure ? 'secure-boot' : 'efi') : 'bios', from: allOf([stated, ...secure]) };
}

function systemOf(system: Node): Pick<Guest, 'isWindows' | 'architecture'> {
  const [section] = system.children('OperatingSystemSection');
  if (section === undefined) return {};
  const names = [section.attribute('osType'), section.field('OSType'), section.field('Description')];
  const isWindows = WINDOWS_IDS.test(section.attribute('id')) || names.some((text) => /^win|\bwindows/i.test(text));
  const isArm = names.some((text) => /^arm|_arm64$/i.test(text));
  return { isWindows: { value: isWindows, from: section.all }, architecture: isArm ? { value: 'aarch64', from: section.all } : undefined };
}

/** VMware names the kind and the item of each device. Entries for drives stay unused. */
function bootOrderOf(system: Node, devices: readonly { readonly id: string }[]): Guest['bootOrder'] {
  const entries = system.children('BootOrderSection').flatMap((section) => {
    const id = `${section.attribute('type') === 'disk' ? 'disk' : 'ethernet'} ${section.attribute('instanceId')}`;
    return devices.some((device) => device.id === id) ? [{ id, section }] : [];
  });
  return entries.length === 0 ? undefined : { value: entries.map(({ id }) => id), from: entries.flatMap(({ section }) => section.all) };
}
