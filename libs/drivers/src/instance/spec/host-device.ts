import type { NicSpec, VirtualFunctionSpec } from './nic.js';

/** A USB device of the host that is passed through to a VM. */
export interface UsbSpec {
  readonly device: string;
  /** `BUS-ADDRESS`. It distinguishes the USB devices that one instance device matches. */
  readonly place: string;
  /** Its device file. */
  readonly path: string;
}

/**
 * A PCI device of the host that is passed through to a VM. The driver selects the actual device when it attaches it, because the host can
 * tell little about a device once it is bound to VFIO.
 */
export interface PciSpec {
  readonly device: string;
  /** `card`: a whole GPU; `card-function`: an SR-IOV virtual function of a GPU; `card-part`: a mediated device (mdev). */
  readonly kind: 'function' | 'card' | 'card-function' | 'card-part' | 'interface';
  /** The device options that select the hardware. For a NIC, `parent` is its name on the host. */
  readonly wanted: Readonly<Record<string, string>>;
  /** Set if the NIC is an SR-IOV virtual function. */
  readonly virtualFunction?: VirtualFunctionSpec;
  /** The MAC address that the guest finds on that virtual function. */
  readonly hwaddr?: string;
}

/** The parts of a VM's spec that can name hardware of the host. */
interface Hardware {
  readonly usbs: readonly UsbSpec[];
  readonly pcis: readonly PciSpec[];
  readonly nics: readonly Pick<NicSpec, 'device' | 'kind' | 'parent' | 'virtualFunction' | 'hwaddr'>[];
}

/** All PCI passthrough of a VM, physical NICs included. */
export const pciSpecs = ({ pcis, nics }: Omit<Hardware, 'usbs'>): PciSpec[] => [
  ...pcis,
  ...nics
    .filter(({ kind }) => kind === 'physical')
    .map(({ device, parent = '', virtualFunction, hwaddr }) => ({
      ...{ device, kind: 'interface' as const, wanted: { parent } },
      ...(virtualFunction === undefined ? {} : { virtualFunction: { ...virtualFunction, isPassed: true }, hwaddr }),
    })),
];

/** The first passthrough device. It rules out live migration and saved state. */
export const boundDevice = (spec: Hardware): string | undefined => [...spec.usbs, ...pciSpecs(spec)][0]?.device;
