import type {
  Resources,
  ResourcesCpuSocket,
  ResourcesGpuCard,
  ResourcesMemory,
  ResourcesNetworkCard,
  ResourcesNetworkCardPort,
  ResourcesPciDevice,
  ResourcesStorageDisk,
  ResourcesSystem,
  ResourcesUsbDevice,
} from '@incus/api/host/resources.js';
import { byBytes } from '../output/go-text.js';
import { binarySize } from '../output/sizes.js';

type Lines = readonly string[];

const indent = (lines: Lines, prefix: string): string[] => lines.map((line) => prefix + line);
/** A line, unless the value is empty. */
const when = (value: string | undefined, text: string): string[] => (value ? [text] : []);
const known = (label: string, value: string | undefined): string[] => when(value, `${label}: ${value}`);
const withId = (label: string, value: string | undefined, id: string | undefined): string[] =>
  when(value, `${label}: ${value} (${id ?? ''})`);
/** A device that is one element of a list under another one. */
const nested = (lines: Lines): string[] => lines.map((line, index) => (index === 0 ? `  - ${line}` : `    ${line}`));

/** Everything the server knows about its machine, for people. */
export function resourcesText(resources: Resources): string {
  const lines = [
    ...systemLines(resources.system),
    '',
    'Load:',
    ...loadLines(resources),
    ...cpuLines(resources),
    '',
    'Memory:',
    ...indent(memoryLines(resources.memory), '  '),
    ...devices('GPU', 'GPUs', 'Card', resources.gpu?.cards, gpuLines),
    ...devices('NIC', 'NICs', 'Card', resources.network?.cards, nicLines),
    ...devices('Disk', 'Disks', 'Disk', resources.storage?.disks, diskLines),
    ...devices('USB device', 'USB devices', 'Device', resources.usb?.devices, usbLines),
    ...devices('PCI device', 'PCI devices', 'Device', resources.pci?.devices, pciLines),
  ];
  return `${lines.join('\n')}\n`;
}

/** One of a kind stands alone, several are numbered. */
function devices<T>(one: string, many: string, item: string, list: readonly T[] | null | undefined, lines: (device: T) => Lines): string[] {
  if (!list || list.length === 0) return [];
  if (list.length === 1) return ['', `${one}:`, ...indent(lines(list[0]!), '  ')];
  return ['', `${many}:`, ...list.flatMap((device, index) => [`  ${item} ${index}:`, ...indent(lines(device), '    ')])];
}

function systemLines(system: ResourcesSystem): string[] {
  const { chassis, motherboard, firmware } = system;
  const main = [
    ...known('UUID', system.uuid),
    ...known('Vendor', system.vendor),
    ...known('Product', system.product),
    ...known('Family', system.family),
    ...known('Version', system.version),
    ...known('SKU', system.sku),
    ...known('Serial', system.serial),
    ...known('Type', system.type),
  ];
  const part = (title: string, lines: Lines): string[] => [`  ${title}:`, ...indent(lines, '      ')];
  return [
    'System:',
    ...indent(main, '  '),
    ...(chassis
      ? part('Chassis', [
          ...known('Vendor', chassis.vendor),
          ...known('Type', chassis.type),
          ...known('Version', chassis.version),
          ...known('Serial', chassis.serial),
        ])
      : []),
    ...(motherboard
      ? part('Motherboard', [
          ...known('Vendor', motherboard.vendor),
          ...known('Product', motherboard.product),
          ...known('Serial', motherboard.serial),
          ...known('Version', motherboard.version),
        ])
      : []),
    ...(firmware
      ? part('Firmware', [...known('Vendor', firmware.vendor), ...known('Version', firmware.version), ...known('Date', firmware.date)])
      : []),
  ];
}

function loadLines({ load }: Resources): string[] {
  if (!load || load.Processes <= 0) return [];
  const averages = [load.Average1Min, load.Average5Min, load.Average10Min].map((value) => value.toFixed(2));
  return [`  Processes: ${load.Processes}`, `  Average: ${averages.join(' ')}`];
}

function cpuLines({ cpu }: Resources): string[] {
  const sockets = cpu?.sockets ?? [];
  if (sockets.length === 0) return [];
  const architecture = `  Architecture: ${cpu.architecture}`;
  if (sockets.length === 1) return ['', 'CPU:', architecture, ...indent(socketLines(sockets[0]!), '  ')];
  return ['CPUs:', architecture, ...sockets.flatMap((socket) => [`  Socket ${socket.socket}:`, ...indent(socketLines(socket), '    ')])];
}

function socketLines(socket: ResourcesCpuSocket): string[] {
  const lines = [...known('Vendor', socket.vendor), ...known('Name', socket.name)];
  if (socket.cache) {
    lines.push('Caches:', ...socket.cache.map((cache) => `  - Level ${cache.level} (type: ${cache.type}): ${binarySize(cache.size, 0)}`));
  }
  lines.push('Cores:');
  for (const core of socket.cores ?? []) {
    lines.push(`  - Core ${core.core}`, `    Frequency: ${core.frequency ?? 0}Mhz`, '    Threads:');
    for (const thread of core.threads ?? []) {
      lines.push(`      - ${thread.thread} (id: ${thread.id}, online: ${thread.online}, NUMA node: ${thread.numa_node})`);
    }
  }
  const { frequency = 0, frequency_turbo: max = 0, frequency_minimum: min = 0 } = socket;
  if (frequency > 0) lines.push(`Frequency: ${frequency}Mhz${max > 0 && min > 0 ? ` (min: ${min}Mhz, max: ${max}Mhz)` : ''}`);
  return lines;
}

const usageLines = (total: number, used: number): string[] => [
  `Free: ${binarySize(total - used)}`,
  `Used: ${binarySize(used)}`,
  `Total: ${binarySize(total)}`,
];

const hugepageLines = (total: number, used: number): string[] =>
  total > 0 ? ['Hugepages:', ...indent(usageLines(total, used), '  ')] : [];

function memoryLines(memory: ResourcesMemory): string[] {
  const lines = hugepageLines(memory.hugepages_total, memory.hugepages_used);
  const nodes = memory.nodes ?? [];
  if (nodes.length > 1) {
    lines.push('NUMA nodes:');
    for (const node of nodes) {
      lines.push(
        `  Node ${node.numa_node}:`,
        ...indent([...hugepageLines(node.hugepages_total, node.hugepages_used), ...usageLines(node.total, node.used)], '    '),
      );
    }
  }
  return [...lines, ...usageLines(memory.total, memory.used)];
}

interface Card {
  readonly numa_node: number;
  readonly vendor?: string;
  readonly vendor_id?: string;
  readonly product?: string;
  readonly product_id?: string;
  readonly pci_address?: string;
  readonly driver?: string;
  readonly driver_version?: string;
}

const cardLines = (card: Card): string[] => [
  `NUMA node: ${card.numa_node}`,
  ...withId('Vendor', card.vendor, card.vendor_id),
  ...withId('Product', card.product, card.product_id),
  ...known('PCI address', card.pci_address),
  ...withId('Driver', card.driver, card.driver_version),
];

/** Virtual functions, each a card of its own. The second number repeats the maximum, as in stock. */
function sriovLines<T>(
  sriov: { current_vfs: number; maximum_vfs: number; vfs: T[] | null } | undefined,
  lines: (card: T) => Lines,
): string[] {
  if (!sriov) return [];
  const vfs = sriov.vfs ?? [];
  return [
    'SR-IOV information:',
    `  Current number of VFs: ${sriov.current_vfs}`,
    `  Maximum number of VFs: ${sriov.maximum_vfs}`,
    ...(vfs.length > 0 ? [`  VFs: ${sriov.maximum_vfs}`, ...vfs.flatMap((vf) => nested(lines(vf)))] : []),
  ];
}

function gpuLines(gpu: ResourcesGpuCard): string[] {
  const lines = cardLines(gpu);
  const { drm, nvidia, mdev } = gpu;
  if (drm) {
    lines.push('DRM:', `  ID: ${drm.id}`);
    lines.push(
      ...indent(
        [
          ...withId('Card', drm.card_name, drm.card_device),
          ...withId('Control', drm.control_name, drm.control_device),
          ...withId('Render', drm.render_name, drm.render_device),
        ],
        '  ',
      ),
    );
  }
  if (nvidia) {
    lines.push(
      'NVIDIA information:',
      `  Architecture: ${nvidia.architecture ?? ''}`,
      `  Brand: ${nvidia.brand}`,
      `  Model: ${nvidia.model}`,
    );
    lines.push(
      `  CUDA Version: ${nvidia.cuda_version ?? ''}`,
      `  NVRM Version: ${nvidia.nvrm_version ?? ''}`,
      `  UUID: ${nvidia.uuid ?? ''}`,
    );
  }
  lines.push(...sriovLines(gpu.sriov, gpuLines));
  if (mdev) {
    lines.push('Mdev profiles:');
    for (const [name, profile] of Object.entries(mdev).sort(([a], [b]) => byBytes(a, b))) {
      lines.push(`  - ${name} (${profile.name ?? ''}) (${profile.available} available)`);
      if (profile.description) lines.push(...indent(profile.description.split('\n'), '      '));
    }
  }
  return lines;
}

function nicLines(nic: ResourcesNetworkCard): string[] {
  const ports = nic.ports ?? [];
  return [
    ...cardLines(nic),
    ...(ports.length > 0 ? ['Ports:', ...ports.flatMap((port) => indent(portLines(port), '  '))] : []),
    ...sriovLines(nic.sriov, nicLines),
  ];
}

function portLines(port: ResourcesNetworkCardPort): string[] {
  const { infiniband } = port;
  const details = [
    `ID: ${port.id}`,
    ...known('Address', port.address),
    ...(port.supported_modes ? [`Supported modes: ${port.supported_modes.join(', ')}`] : []),
    ...(port.supported_ports ? [`Supported ports: ${port.supported_ports.join(', ')}`] : []),
    ...known('Port type', port.port_type),
    ...known('Transceiver type', port.transceiver_type),
    `Auto negotiation: ${port.auto_negotiation}`,
    `Link detected: ${port.link_detected}`,
    ...(port.link_speed ? [`Link speed: ${port.link_speed}Mbit/s (${port.link_duplex ?? ''} duplex)`] : []),
    ...(infiniband
      ? [
          'Infiniband:',
          ...indent(
            [
              ...withId('IsSM', infiniband.issm_name, infiniband.issm_device),
              ...withId('MAD', infiniband.mad_name, infiniband.mad_device),
              ...withId('Verb', infiniband.verb_name, infiniband.verb_device),
            ],
            '  ',
          ),
        ]
      : []),
  ];
  return [`- Port ${port.port} (${port.protocol})`, ...indent(details, '  ')];
}

function diskLines(disk: ResourcesStorageDisk): string[] {
  const partitions = disk.partitions ?? [];
  return [
    `NUMA node: ${disk.numa_node}`,
    `ID: ${disk.id}`,
    `Device: ${disk.device}`,
    ...known('Model', disk.model),
    ...known('Type', disk.type),
    `Size: ${binarySize(disk.size)}`,
    ...known('WWN', disk.wwn),
    `Read-Only: ${disk.read_only}`,
    `Removable: ${disk.removable}`,
    ...(partitions.length > 0 ? ['Partitions:'] : []),
    ...partitions.flatMap((partition) => [
      `  - Partition ${partition.partition}`,
      `    ID: ${partition.id}`,
      `    Device: ${partition.device}`,
      `    Read-Only: ${partition.read_only}`,
      `    Size: ${binarySize(partition.size)}`,
    ]),
  ];
}

const usbLines = (usb: ResourcesUsbDevice): string[] => [
  `Vendor: ${usb.vendor}`,
  `Vendor ID: ${usb.vendor_id}`,
  `Product: ${usb.product}`,
  `Product ID: ${usb.product_id}`,
  `Bus Address: ${usb.bus_address}`,
  `Device Address: ${usb.device_address}`,
  ...known('Serial Number', usb.serial),
];

const pciLines = (pci: ResourcesPciDevice): string[] => [
  `Address: ${pci.pci_address}`,
  `Vendor: ${pci.vendor}`,
  `Vendor ID: ${pci.vendor_id}`,
  `Product: ${pci.product}`,
  `Product ID: ${pci.product_id}`,
  `NUMA node: ${pci.numa_node}`,
  `IOMMU group: ${pci.iommu_group}`,
  `Driver: ${pci.driver}`,
];
