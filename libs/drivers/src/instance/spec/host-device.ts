import type { NicSpec, VirtualFunctionSpec } from './nic.js';

/** A USB device of the host that a virtual machine gets. */
export interface UsbSpec {
  readonly device: string;
  /** By which a device of the instance can have several: `BUS-ADDRESS`. */
  readonly place: string;
  /** Its device file. */
  readonly path: string;
}

/**
 * Hardware on the host's PCI bus that a virtual machine gets. Which it is, the driver finds out when the instance gets it: from then on
 * the host knows little about it.
 */
export interface PciSpec {
  readonly device: string;
  /** `card`: a whole graphics card; `card-function`: a virtual function of one; `card-part`: a share made by the card's driver. */
  readonly kind: 'function' | 'card' | 'card-function' | 'card-part' | 'interface';
  /** Options of the device that say which. For an interface: its name on the host, as `parent`. */
  readonly wanted: Readonly<Record<string, string>>;
  /** The interface is a virtual function of a card. */
  readonly virtualFunction?: VirtualFunctionSpec;
  /** Of that function, for the guest. */
  readonly hwaddr?: string;
}

/** The parts of a VM's spec that can name hardware of the host. */
interface Hardware {
  readonly usbs: readonly UsbSpec[];
  readonly pcis: readonly PciSpec[];
  readonly nics: readonly Pick<NicSpec, 'device' | 'kind' | 'parent' | 'virtualFunction' | 'hwaddr'>[];
}

/** Everything from the host's PCI bus, network interfaces included. */
export const pciSpecs = ({ pcis, nics }: Omit<Hardware, 'usbs'>): PciSpec[] => [
  ...pcis,
  ...nics
    .filter(({ kind }) => kind === 'physical')
    .map(({ device, parent = '', virtualFunction, hwaddr }) => ({
      ...{ device, kind: 'interface' as const, wanted: { parent } },
      ...(virtualFunction === undefined ? {} : { virtualFunction: { ...virtualFunction, isPassed: true }, hwaddr }),
    })),
];

/** A device that ties the guest to this host, and to its running process. */
export const boundDevice = (spec: Hardware): string | undefined => [...spec.usbs, ...pciSpecs(spec)][0]?.device;
