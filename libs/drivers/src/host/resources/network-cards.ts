import type {
  ResourcesNetwork,
  ResourcesNetworkCard,
  ResourcesNetworkCardPort,
  ResourcesNetworkCardPortInfiniband,
  ResourcesNetworkCardVdpa,
} from '@incus/api/host/resources.js';
import type { DeviceNames } from './device-names.js';
import { askEthtool, duplexName, type EthtoolPort, portType, supportedModes, supportedPorts, transceiverType } from './ethtool.js';
import { type FoundDevice, physicalFunction, readSriov, withVirtualFunctions } from './sriov.js';
import { deviceIds, PCI_DEVICES } from './pci.js';
import { deviceFolder, driverOf, nonEmpty, nonZero, numaNode, pciAddress, present, type SysTree, usbAddress } from './sys-tree.js';

const INTERFACES = '/sys/class/net';
const CLASS_NETWORK = '0x02';

const PROTOCOLS: Readonly<Record<number, string>> = { 1: 'ethernet', 19: 'ATM', 32: 'infiniband' };

export interface NetworkCardsOptions {
  readonly names: DeviceNames;
  /** The native helper; undefined: ports are described as far as sysfs goes. */
  readonly sidecarPath: string | undefined;
}

/** Network cards: those with an interface, then what else is on the PCI bus. Virtual functions are listed below their card. */
export async function readNetworkCards(tree: SysTree, options: NetworkCardsOptions): Promise<ResourcesNetwork> {
  const interfaces = (await tree.list(INTERFACES)).map((name) => ({ name, folder: `${INTERFACES}/${name}/device` }));
  const existing = await Promise.all(interfaces.map(({ folder }) => tree.exists(folder)));
  const physical = interfaces.filter((_, index) => existing[index]);
  const told = await askEthtool(
    options.sidecarPath,
    physical.map(({ name }) => name),
  );
  const known = new Set<string>();
  const found: FoundDevice<ResourcesNetworkCard>[] = [];
  for (const { folder } of physical) {
    const address = await pciAddress(tree, folder);
    // Further ports of a card that is listed already.
    if (address !== undefined && known.has(address)) continue;
    if (address !== undefined) known.add(address);
    found.push(await readCard(tree, { names: options.names, told, folder, address }));
  }
  for (const address of await tree.list(PCI_DEVICES)) {
    const folder = `${PCI_DEVICES}/${address}`;
    if (known.has(address) || !((await tree.text(`${folder}/class`)) ?? '').startsWith(CLASS_NETWORK)) continue;
    found.push(await readCard(tree, { names: options.names, told, folder, address }));
  }
  return withVirtualFunctions(found);
}

interface Card {
  readonly names: DeviceNames;
  readonly told: ReadonlyMap<string, EthtoolPort>;
  /** The device an interface belongs to; its ports are below `net`. */
  readonly folder: string;
  readonly address: string | undefined;
}

async function readCard(tree: SysTree, { names, told, folder, address }: Card): Promise<FoundDevice<ResourcesNetworkCard>> {
  const device = await deviceFolder(tree, folder);
  const parent = await physicalFunction(tree, folder);
  const [driver, node, ids, sriov, vdpa, usb, ports] = await Promise.all([
    driverOf(tree, device),
    numaNode(tree, device),
    deviceIds(tree, device),
    readSriov(tree, device),
    readVdpa(tree, device),
    usbAddress(tree, device),
    readPorts(tree, { folder, told, isVirtual: parent !== undefined }),
  ]);
  const named = names.device(ids.vendor, ids.product);
  const first = ports?.[0];
  const card = present<ResourcesNetworkCard>({
    driver: nonEmpty(driver?.name),
    driver_version: nonEmpty(driver?.version),
    ports: ports === undefined || ports.length === 0 ? undefined : ports,
    sriov: sriov === undefined ? undefined : { ...sriov, vfs: [] },
    vdpa,
    numa_node: node,
    pci_address: address,
    vendor: nonEmpty(named.vendor),
    vendor_id: nonEmpty(ids.vendor),
    product: nonEmpty(named.product),
    product_id: nonEmpty(ids.product),
    firmware_version: first === undefined ? undefined : nonEmpty(told.get(first.id)?.firmware),
    usb_address: usb,
  });
  return { card, parent };
}

async function readVdpa(tree: SysTree, folder: string): Promise<ResourcesNetworkCardVdpa | undefined> {
  const name = (await tree.list(folder)).find((entry) => entry.startsWith('vdpa'));
  if (name === undefined) return undefined;
  const device = (await tree.list(`${folder}/${name}`)).find((entry) => entry.startsWith('vhost-vdpa-'));
  return device === undefined ? undefined : { name, device };
}

interface Ports {
  readonly folder: string;
  readonly told: ReadonlyMap<string, EthtoolPort>;
  /** Of a virtual function, whose port is another's. */
  readonly isVirtual: boolean;
}

async function readPorts(tree: SysTree, { folder, told, isVirtual }: Ports): Promise<ResourcesNetworkCardPort[] | undefined> {
  if (!(await tree.isFolder(`${folder}/net`))) return undefined;
  const names = await tree.list(`${folder}/net`);
  return Promise.all(names.map((name) => readPort(tree, { folder, name, told: isVirtual ? {} : (told.get(name) ?? {}) })));
}

async function readPort(
  tree: SysTree,
  { folder, name, told }: { readonly folder: string; readonly name: string; readonly told: EthtoolPort },
): Promise<ResourcesNetworkCardPort> {
  const port = `${folder}/net/${name}`;
  const [type, address, number, carrier, sysfsSpeed, sysfsDuplex] = await Promise.all([
    tree.integer(`${port}/type`),
    tree.text(`${port}/address`),
    tree.integer(`${port}/dev_port`),
    tree.integer(`${port}/carrier`),
    tree.integer(`${port}/speed`),
    tree.text(`${port}/duplex`),
  ]);
  const protocol = PROTOCOLS[type ?? 0] ?? 'unknown';
  const link = told.link ?? carrier === 1;
  const speed = told.speed === undefined ? sysfsSpeed : isKnownSpeed(told.speed) ? told.speed : undefined;
  const duplex = told.duplex === undefined ? knownDuplex(sysfsDuplex) : duplexName(told.duplex);
  return present<ResourcesNetworkCardPort>({
    id: name,
    address: nonEmpty(told.address ?? address),
    port: number ?? 0,
    protocol,
    supported_modes: nonEmptyList(supportedModes(told.supported ?? [])),
    supported_ports: nonEmptyList(supportedPorts(told.supported ?? [])),
    port_type: told.port === undefined ? undefined : portType(told.port),
    transceiver_type: told.transceiver === undefined ? undefined : transceiverType(told.transceiver),
    auto_negotiation: told.autoneg === 1,
    link_detected: link,
    link_speed: link && speed !== undefined && speed > 0 ? speed : undefined,
    link_duplex: link ? duplex : undefined,
    infiniband: protocol === 'infiniband' ? await readInfiniband(tree, folder, number ?? 0) : undefined,
  });
}

const isKnownSpeed = (speed: number): boolean => nonZero(speed) !== undefined && speed !== 0xffffffff && speed !== 0xffff;
const knownDuplex = (text: string | undefined): string | undefined => (text === 'half' || text === 'full' ? text : undefined);
const nonEmptyList = (list: string[]): string[] | undefined => (list.length === 0 ? undefined : list);

/** @param folder Of the card. @param port From 0. */
export async function readInfiniband(tree: SysTree, folder: string, port: number): Promise<ResourcesNetworkCardPortInfiniband | undefined> {
  if (!(await tree.isFolder(`${folder}/infiniband`))) return undefined;
  const infiniband: ResourcesNetworkCardPortInfiniband = {};
  for (const name of await tree.list(`${folder}/infiniband_mad`)) {
    const device = await tree.text(`${folder}/infiniband_mad/${name}/dev`);
    // Ports are counted from 1 there.
    if (device === undefined || (await tree.integer(`${folder}/infiniband_mad/${name}/port`)) !== port + 1) continue;
    if (name.startsWith('issm')) Object.assign(infiniband, { issm_name: name, issm_device: device });
    if (name.startsWith('umad')) Object.assign(infiniband, { mad_name: name, mad_device: device });
  }
  const [verb, ...others] = await tree.list(`${folder}/infiniband_verbs`);
  if (verb !== undefined && others.length === 0) {
    const device = await tree.text(`${folder}/infiniband_verbs/${verb}/dev`);
    Object.assign(infiniband, { verb_name: verb, ...(device === undefined ? {} : { verb_device: device }) });
  }
  return infiniband;
}
