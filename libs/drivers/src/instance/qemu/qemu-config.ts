import { isTrue } from '@incus/api/go-text.js';
import type { DiskSpec } from '../disk.js';
import type { InstanceSpec } from '../driver.js';
import type { AgentDevices, QemuObject } from './guest-agents.js';
import type { Topology } from './cpu-topology.js';
import { cpuWords } from './cpu-words.js';
import type { Firmware } from './firmware.js';
import { bootOrder } from './boot-order.js';
import { type MachineLayout, placeIn } from './machine-layout.js';
import type { MemorySlots } from './machine-memory.js';
import { machineMemory, memoryWords } from './memory-words.js';
import type { PassedFunction } from './passed-functions.js';
import { type PcieAddress, PciePorts } from './pcie-ports.js';
import { type ReadyTpm, tpmWords } from './machine-tpm.js';
import { deviceId } from './qemu-names.js';
import { diskDevice, diskNode, ioThread, portFor } from './qemu-disks.js';
import type { ReadyDisk } from './ready-disk.js';
import { chardev, json, listed, type Words } from './qemu-options.js';
import { functionDevice, functionId } from './qemu-hardware.js';
import { nicDevice, nicNetdev, type ReadyNic } from './qemu-nics.js';
import { shareWords } from './qemu-shares.js';
import { isAtLeast } from './qemu-version.js';
import { withRawConfig } from './raw-config.js';
import { rawArguments } from './raw-options.js';
import type { ReadyShare } from './shared-folders.js';

/** What a machine of this kernel architecture is to QEMU. */
interface Architecture {
  readonly machine: string;
  readonly display: string;
  readonly hasGenerationId: boolean;
}

export const ARCHITECTURES: Readonly<Record<string, Architecture>> = {
  x86_64: { machine: 'q35', display: 'virtio-vga', hasGenerationId: true },
  aarch64: { machine: 'virt', display: 'virtio-gpu-pci', hasGenerationId: false },
};

/** A program and its arguments. */
export type CommandLine = [program: string, ...words: string[]];

/** Everything the rendering needs besides the instance itself: found out or made by the driver. */
export interface QemuPlan {
  readonly spec: InstanceSpec;
  readonly program: string;
  readonly version: string;
  /** `tcg`: the host cannot virtualize, so QEMU translates the guest's code. */
  readonly accelerator: 'kvm' | 'tcg';
  readonly hasSpice: boolean;
  readonly topology: Topology;
  readonly memoryBytes: number;
  readonly memorySlots: MemorySlots | undefined;
  /** Undefined: the instance brings its own, with `raw.qemu`. */
  readonly firmware: Firmware | undefined;
  readonly disks: readonly ReadyDisk[];
  readonly nics: readonly ReadyNic[];
  /** Hardware of the host. */
  readonly functions: readonly PassedFunction[];
  readonly shares: readonly ReadyShare[];
  readonly tpm: ReadyTpm | undefined;
  readonly agent: AgentDevices | undefined;
  /** What QEMU runs as once it has opened its files, `uid:gid`. */
  readonly user: string;
  /** Files with strings for the guest's firmware tables. */
  readonly firmwareStrings: readonly string[];
  readonly logFile: string;
  /** Of the earlier run whose memory it takes over. */
  readonly layout: MachineLayout | undefined;
}

/** Sockets of a machine in its run folder, which is QEMU's working directory when it starts. */
export const SOCKETS = { monitor: 'qemu.monitor', files: 'qemu.files', console: 'qemu.console', screen: 'qemu.spice' } as const;

/** Keeps the last words of the agent until somebody reads them. */
export const AGENT_PORT = { id: 'qemu_serial-chardev', size: 16 } as const;

/** The command line of one virtual machine. Pure. */
export function renderQemu(plan: QemuPlan): CommandLine {
  const { spec } = plan;
  const ports = new PciePorts(plan.layout);
  const order = bootOrder(spec);
  // Devices are rendered first: they decide which ports there are.
  const own = builtInDevices(plan, ports);
  const nics = plan.nics.flatMap((nic) => {
    const port = nic.spec.bus === 'usb' ? undefined : ports.nextFor(deviceId(nic.spec.device));
    return [...json('-netdev', nicNetdev(nic)), ...json('-device', nicDevice(nic.spec, order.get(nic.spec.device), port))];
  });
  const functions = plan.functions.flatMap((passed) =>
    json('-device', functionDevice(passed, passed.index === 0 ? order.get(passed.device) : undefined, ports.nextFor(functionId(passed)))),
  );
  const threads = plan.disks.map((disk) => ioThread(disk.spec)).flatMap((thread) => (thread === undefined ? [] : json('-object', thread)));
  const disks = plan.disks.flatMap((disk) => [
    ...json('-blockdev', diskNode(disk)),
    ...json('-device', { ...diskDevice(disk.spec, order.get(disk.spec.device), portFor(ports, disk.spec)), ...scsiIdOf(disk.spec, plan) }),
  ]);
  const shares = plan.shares.flatMap((share) => shareWords(share, ports));
  // These come and go when the machine is saved: none was saved with them.
  const isAgentRemovable = plan.agent?.canBeSaved === false && plan.layout === undefined;
  const agent = plan.agent !== undefined && isAgentRemovable ? agentWords(plan.agent, () => ports.next()) : [];
  ports.addSpares();
  const words = [
    ...machine(plan),
    ...ports.devices.flatMap((port) => json('-device', port)),
    ...own,
    ...nics,
    ...functions,
    ...threads,
    ...disks,
    ...shares,
    ...(plan.tpm === undefined ? [] : tpmWords(plan.tpm)),
    ...agent,
  ];
  return [plan.program, ...withRawConfig(words, spec.config['raw.qemu.conf']), ...rawArguments(spec.config['raw.qemu'])];
}

function machine(plan: QemuPlan): Words {
  const { spec, accelerator, firmware, hasSpice } = plan;
  const type = plan.layout?.machineType ?? architectureOf(spec).machine;
  const isX86 = spec.architecture === 'x86_64';
  const flash = firmware?.kind === 'uefi' ? { pflash0: 'qemu_firmware', pflash1: 'qemu_nvram' } : {};
  const split = isTrue(spec.config['security.iommu']) && isX86 ? { 'kernel-irqchip': 'split' } : {};
  return [
    // The guest starts when everything else has succeeded.
    '-S',
    ...listed('-name', '', { guest: spec.name }),
    ...['-uuid', spec.uuid, '-D', plan.logFile],
    ...['-nodefaults', '-no-user-config', '-display', 'none'],
    // QEMU 10 has only the newer option.
    ...(isAtLeast(plan.version, 9, 1) ? listed('-run-with', '', { user: plan.user }) : ['-runas', plan.user]),
    // Programs that QEMU would start, and rights that it would get back, are none it needs.
    ...listed('-sandbox', 'on', { obsolete: 'deny', elevateprivileges: 'allow', spawn: 'deny', resourcecontrol: 'deny' }),
    ...listed('-machine', type, { accel: accelerator, graphics: false, usb: false, ...machineMemory(plan), ...flash, ...split }),
    ...cpuWords(plan),
    ...memoryWords(plan),
    ...(isX86 ? ['-global', 'ICH9-LPC.disable_s3=1', '-global', 'ICH9-LPC.disable_s4=0'] : []),
    ...listed('-boot', '', { strict: true }),
    ...listed('-smbios', '', { type: 1, manufacturer: 'Linux Containers', product: 'Incus', uuid: spec.uuid }),
    ...listed('-smbios', '', { type: 2, manufacturer: 'LinuxContainers', product: 'Incus' }),
    ...plan.firmwareStrings.flatMap((path) => listed('-smbios', '', { type: 11, path })),
    ...firmwareWords(firmware),
    ...listed('-qmp', `unix:${SOCKETS.monitor}`, { server: true, wait: false }),
    ...listed('-qmp', `unix:${SOCKETS.files}`, { server: true, wait: false }),
    ...chardev({ backend: 'socket', id: 'console', path: SOCKETS.console, server: true, wait: false }),
    ...['-serial', 'chardev:console'],
    ...(hasSpice ? listed('-spice', '', { unix: true, addr: SOCKETS.screen, 'disable-ticketing': true, 'seamless-migration': true }) : []),
    ...(plan.layout !== undefined ? ['-incoming', 'defer'] : []),
  ];
}

const architectureOf = ({ architecture }: InstanceSpec): Architecture => ARCHITECTURES[architecture] ?? { ...ARCHITECTURES['x86_64']! };

/** Memory modules cannot have the uneven size of `memory-words.ts`: a guest with one has to pause while its memory is sent. */
export const missesWritesToModules = ({ accelerator, version }: Pick<QemuPlan, 'accelerator' | 'version'>): boolean =>
  accelerator === 'tcg' && !isAtLeast(version, 9, 0);

function firmwareWords(firmware: Firmware | undefined): Words {
  if (firmware === undefined) return [];
  if (firmware.kind === 'bios') return ['-bios', firmware.code];
  return [
    ...json('-blockdev', { driver: 'file', 'node-name': 'qemu_firmware', filename: firmware.code, 'read-only': true }),
    ...json('-blockdev', { driver: 'file', 'node-name': 'qemu_nvram', filename: firmware.nvram }),
  ];
}

const agentWords = ({ chardevs, devices }: AgentDevices, place: () => PcieAddress): Words => [
  ...chardevs.flatMap(({ id, path }) => chardev({ backend: 'socket', id, path })),
  ...devices.flatMap((device) => json('-device', { ...device, ...place() })),
];

const scsiIdOf = ({ device, bus }: DiskSpec, { layout }: QemuPlan): QemuObject => {
  const place = layout === undefined || bus !== 'virtio-scsi' ? undefined : placeIn(layout, deviceId(device));
  return place !== undefined && 'scsiId' in place ? { 'scsi-id': place.scsiId } : {};
};

/** What every machine has. The order decides about ports: see {@link PciePorts}. */
function builtInDevices(plan: QemuPlan, ports: PciePorts): Words {
  const { spec, agent, hasSpice } = plan;
  const { display, hasGenerationId } = architectureOf(spec);
  const isCsm = isTrue(spec.config['security.csm']);
  const shared = (driver: string, id: string, more: QemuObject = {}): Words =>
    json('-device', { driver, id, ...more, ...ports.shared('generic') });
  /** Old firmware sees only what is on the root bus; the port stays, so that interfaces keep their names. */
  const alone = (driver: string, id: string, more: QemuObject = {}): Words => {
    const port = ports.next();
    return json('-device', { driver, id, ...more, ...(isCsm ? ports.onRootBus() : port) });
  };
  const generation = spec.config['volatile.uuid.generation'] || spec.uuid;
  return [
    ...(isTrue(spec.config['security.iommu'])
      ? json('-device', { driver: 'virtio-iommu-pci', id: 'qemu_iommu', ...ports.onRootBus() })
      : []),
    ...json('-device', { driver: 'vmcoreinfo', id: 'qemu_vmcoreinfo' }),
    ...shared('virtio-balloon-pci', 'qemu_balloon'),
    ...json('-object', { 'qom-type': 'rng-random', id: 'qemu_rng', filename: '/dev/urandom' }),
    ...shared('virtio-rng-pci', 'dev-qemu_rng', { rng: 'qemu_rng' }),
    ...shared('virtio-keyboard-pci', 'qemu_keyboard'),
    ...shared('virtio-tablet-pci', 'qemu_tablet'),
    ...(agent?.canBeSaved === true ? agentWords(agent, () => ports.shared('generic')) : []),
    ...shared('virtio-serial-pci', 'dev-qemu_serial'),
    ...serialPorts(hasSpice),
    ...shared('qemu-xhci', 'qemu_usb', { p2: 8, p3: 8 }),
    ...alone('virtio-scsi-pci', 'qemu_scsi'),
    ...agentFolder(agent, ports),
    ...alone(display, 'qemu_gpu'),
    ...(hasGenerationId ? json('-device', { driver: 'vmgenid', id: 'vmgenid0', guid: generation }) : []),
  ];
}

/** The agent says in the first how it is; the name of the second is what older images wait for to start theirs. */
function serialPorts(hasSpice: boolean): Words {
  const port = (id: string, name: string, chardevId?: string): Words =>
    json('-device', {
      ...{ driver: 'virtserialport', id, name, bus: 'dev-qemu_serial.0' },
      ...(chardevId === undefined ? {} : { chardev: chardevId }),
    });
  return [
    ...chardev({ backend: 'ringbuf', ...AGENT_PORT }),
    ...port('qemu_serial', 'org.linuxcontainers.incus', AGENT_PORT.id),
    ...port('qemu_serial_legacy', 'org.linuxcontainers.lxd'),
    ...(hasSpice ? [...chardev({ backend: 'spicevmc', id: 'qemu_spice-chardev', name: 'vdagent' })] : []),
    ...(hasSpice ? port('qemu_spice', 'com.redhat.spice.0', 'qemu_spice-chardev') : []),
  ];
}

/** The port is there without an agent, too: interfaces keep their names. */
function agentFolder(agent: AgentDevices | undefined, ports: PciePorts): Words {
  const address = ports.shared('9p');
  if (agent === undefined) return [];
  return [
    ...listed('-fsdev', 'local', { id: 'qemu_config', path: agent.folder, security_model: 'none', readonly: true }),
    ...json('-device', { driver: 'virtio-9p-pci', id: 'dev-qemu_config-drive-9p', mount_tag: 'config', fsdev: 'qemu_config', ...address }),
  ];
}
