import type { NicSpec } from '../driver.js';
import type { QemuObject } from './guest-agents.js';
import type { PcieAddress } from './pcie-ports.js';
import { deviceId, netdevId } from './qemu-names.js';

/** An interface whose host side exists. */
export interface ReadyNic {
  readonly spec: NicSpec;
  /** How QEMU gets at the host side: by the name of a tap device, or by a descriptor that it was given. */
  readonly tap: { readonly ifname: string } | { readonly fd: string; readonly vhostfd?: string };
  /** The kernel of the host moves packets without waking QEMU. */
  readonly isInKernel: boolean;
}

/** The host's end of the interface. */
export function nicNetdev({ spec, tap, isInKernel }: ReadyNic): QemuObject {
  const id = netdevId(spec.device);
  const base = { type: 'tap', id, vhost: isInKernel };
  return 'ifname' in tap ? { ...base, ifname: tap.ifname, script: 'no', downscript: 'no' } : { ...base, ...tap };
}

/** What the guest sees. @param address Undefined on the USB bus. */
export function nicDevice(spec: NicSpec, bootIndex: number | undefined, address: PcieAddress | undefined): QemuObject {
  const common = {
    ...{ id: deviceId(spec.device), netdev: netdevId(spec.device), mac: spec.hwaddr },
    ...(bootIndex === undefined ? {} : { bootindex: bootIndex }),
  };
  if (spec.bus === 'usb') return { driver: 'usb-net', ...common, bus: 'qemu_usb.0' };
  return { driver: 'virtio-net-pci', ...common, ...(spec.mtu === undefined ? {} : { host_mtu: spec.mtu }), ...address };
}
