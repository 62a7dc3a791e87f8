import type { VmNicSpec } from '../../spec/nic.js';
import type { QemuObject } from '../guest-agents.js';
import type { VmLayout } from '../hardware/vm-layout.js';
import type { PcieAddress } from '../hardware/pcie-ports.js';
import { deviceId, netdevId } from '../options/qemu-names.js';

/** A NIC whose host side exists. */
export interface ReadyNic {
  readonly spec: VmNicSpec;
  /** How QEMU gets at the host side: by the name of a tap device, or by descriptors that it was given, one for each queue. */
  readonly tap: { readonly ifname: string } | { readonly fds: readonly string[]; readonly vhostfds?: readonly string[] };
  /** Pairs of a receiving and a sending queue. */
  readonly queues: number;
  /** The kernel of the host moves packets without waking QEMU. */
  readonly isInKernel: boolean;
}

/** Each queue costs two descriptors and a kernel thread. */
const QUEUES_MAX = 64;

/** One for each CPU, and at least two, as on stock: a CPU that is added later finds a queue. */
export const queuesFor = ({ bus }: VmNicSpec, cpus: number): number => (bus === undefined ? Math.min(Math.max(cpus, 2), QUEUES_MAX) : 1);

/** One interrupt for each queue, one for the configuration and one for the control queue. */
const vectorsFor = (queues: number): number => 2 * queues + 2;

/** As many as the NIC had when the VM was saved. The first release gave each NIC one. */
export function savedQueues({ device }: VmNicSpec, { properties }: VmLayout): number {
  const vectors = Number(properties?.[deviceId(device)]?.vectors ?? 0);
  return Math.min(Math.max(Math.floor((vectors - 2) / 2), 1), QUEUES_MAX);
}

/** The host's end of the NIC. */
export function nicNetdev({ spec, tap, queues, isInKernel }: ReadyNic): QemuObject {
  const base = { type: 'tap', id: netdevId(spec.device), vhost: isInKernel };
  if ('ifname' in tap) return { ...base, ifname: tap.ifname, script: 'no', downscript: 'no', ...(queues > 1 ? { queues } : {}) };
  return { ...base, fds: tap.fds.join(':'), ...(tap.vhostfds === undefined ? {} : { vhostfds: tap.vhostfds.join(':') }) };
}

/** The NIC's device in the guest. @param address Undefined on the USB bus. */
export function nicDevice(
  { spec, queues }: Pick<ReadyNic, 'spec' | 'queues'>,
  bootIndex: number | undefined,
  address: PcieAddress | undefined,
): QemuObject {
  const common = {
    ...{ id: deviceId(spec.device), netdev: netdevId(spec.device), mac: spec.hwaddr },
    ...(bootIndex === undefined ? {} : { bootindex: bootIndex }),
  };
  if (spec.bus === 'usb') return { driver: 'usb-net', ...common, bus: 'qemu_usb.0' };
  if (spec.bus === 'e1000e') return { driver: 'e1000e', ...common, ...address };
  return {
    ...{ driver: 'virtio-net-pci', ...common, ...address },
    ...(spec.mtu === undefined ? {} : { host_mtu: spec.mtu }),
    ...(queues > 1 ? { mq: true, vectors: vectorsFor(queues) } : {}),
  };
}
