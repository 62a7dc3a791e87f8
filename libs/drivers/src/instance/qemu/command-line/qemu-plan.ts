import type { VmSpec } from '../../spec/instance-spec.js';
import type { Topology } from '../hardware/cpu-topology.js';
import type { Firmware } from '../firmware/firmware.js';
import type { AgentDevices } from '../guest-agents.js';
import type { GuestHardware } from '../hardware/guest-hardware.js';
import type { VmLayout } from '../hardware/vm-layout.js';
import type { MemorySlots } from '../hardware/vm-memory.js';
import type { ReadyTpm } from '../devices/vm-tpm.js';
import type { PassedFunction } from '../devices/pci-passthrough.js';
import type { ReadyNic } from '../devices/qemu-nics.js';
import type { ReadyDisk } from '../devices/ready-disk.js';
import type { ReadyShare } from '../devices/shared-directories.js';

/** The input of the command line besides the instance: facts about the host, and resources that the driver has created. */
export interface QemuPlan {
  readonly spec: VmSpec;
  readonly program: string;
  readonly version: string;
  /** `tcg`: the host cannot virtualize, so QEMU translates the guest's code. */
  readonly accelerator: 'kvm' | 'tcg';
  readonly hasSpice: boolean;
  readonly hasVnc: boolean;
  /** The devices that this QEMU can create. */
  readonly deviceModels: ReadonlySet<string>;
  readonly hardware: GuestHardware;
  readonly topology: Topology;
  readonly memoryBytes: number;
  readonly memorySlots: MemorySlots | undefined;
  /** Undefined: the instance brings its own, with `raw.qemu`. */
  readonly firmware: Firmware | undefined;
  readonly disks: readonly ReadyDisk[];
  readonly nics: readonly ReadyNic[];
  /** PCI passthrough. */
  readonly functions: readonly PassedFunction[];
  readonly shares: readonly ReadyShare[];
  readonly tpm: ReadyTpm | undefined;
  readonly agent: AgentDevices | undefined;
  /** Where virtiofsd serves the agent's directory, for a guest from LXD. */
  readonly configSocket: string | undefined;
  /** What QEMU runs as once it has opened its files, `uid:gid`. */
  readonly user: string;
  /** Files with strings for the guest's firmware tables. */
  readonly firmwareStrings: readonly string[];
  readonly logFile: string;
  /** The layout of the saved or migrated VM that this QEMU resumes. */
  readonly layout: VmLayout | undefined;
}

/** Whether the first release started the VM that resumes, or the VM boots as it would there. */
export const isOfFirstRelease = ({ spec, layout }: Pick<QemuPlan, 'spec' | 'layout'>): boolean =>
  layout === undefined ? spec.bootsAsFirstRelease === true : layout.hardware === undefined;
