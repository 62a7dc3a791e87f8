import type { OciFile } from '@incus/api/instances/oci-files.js';
import type { ProcessIdentity } from '../../host/kernel/detached.js';
import type { DiskLimits, DiskSpec } from './disk.js';
import type { PciSpec, UsbSpec } from './host-device.js';
import type { IdRange } from './id-range.js';
import type { MountSpec, ShareSpec } from './mount.js';
import type { NicSpec, VmNicSpec } from './nic.js';
import type { ProxySpec } from './proxy.js';

/** Everything a driver needs to run one instance. The daemon builds it from the store; drivers read nothing else. */
export type InstanceSpec = ContainerSpec | VmSpec;

export type InstanceType = InstanceSpec['type'];

/** The fields that containers and VMs have in common. */
export interface CommonSpec {
  readonly id: number;
  readonly uuid: string;
  readonly project: string;
  readonly name: string;
  /** Name on disk and for the driver: `name` in the default project, else `project_name`. */
  readonly key: string;
  /** The kernel's name for it: x86_64, aarch64, i686, … */
  readonly architecture: string;
  /** Directory of the instance's volume. */
  readonly volumePath: string;
  /** The expanded configuration, volatile keys included. */
  readonly config: Readonly<Record<string, string>>;
  readonly proxies: readonly ProxySpec[];
  /**
   * Set for an instance that other members may start when this member is lost. It runs only while the member's lease is valid,
   * and starts only under the lease that the member held when it last knew that it owns the instance. See `MemberLease`.
   */
  readonly leaseEpoch?: string | undefined;
}

export interface ContainerSpec extends CommonSpec {
  readonly type: 'container';
  readonly init: InitSpec;
  readonly privileged: boolean;
  /** Empty when privileged. */
  readonly idmap: readonly IdRange[];
  readonly rootfsPath: string;
  readonly rootReadonly: boolean;
  /** As `options` of a mount. */
  readonly rootOptions?: readonly string[];
  /** The driver sets it during a start: `rootfsPath` is a mount that has the root's flags and ID map already. */
  readonly isRootStaged?: true;
  /** The driver sets it during a start: a command that stages the mounts again, after the hooks of `raw.lxc` have mounted their sources. */
  readonly stageCommand?: readonly string[];
  /** Directories, files and device nodes. The driver mounts parents first. */
  readonly mounts: readonly MountSpec[];
  readonly nics: readonly NicSpec[];
  /** I/O limits, each for the block device that holds a path of the host, or that has a number such as `8:0`. */
  readonly limited: readonly (({ readonly path: string } | { readonly number: string }) & { readonly limits: DiskLimits })[];
  /** ZFS datasets that are delegated to the container. */
  readonly datasets: readonly string[];
  /** At a start, the mounts without restrictions have the propagation `slave` by default, as in release 0.4.0. */
  readonly showsLaterMounts?: boolean;
  /** Starts with an lxcfs process of its own, instead of that of the host. */
  readonly hasOwnLxcfs?: boolean;
  /** The daemon sets it to save or to restore a state. */
  readonly state?: StateFacts;
  /** The driver sets it during a start, from `oci.network`. */
  readonly sharedNetwork?: SharedNetwork | undefined;
}

export type SharedNetwork =
  | { readonly kind: 'host' }
  | {
      readonly kind: 'instance';
      readonly name: string;
      readonly init: ProcessIdentity;
      readonly hostname: string;
      /** Paths on the host. */
      readonly hosts: string;
      readonly resolvConf: string;
    };

/** What a container runs. */
export interface InitSpec {
  readonly environment: Readonly<Record<string, string>>;
  /** Set for the start of an application container. A system container runs `/sbin/init` as root. */
  readonly application?: ApplicationSpec;
}

export interface StateFacts {
  /** Seals the state. */
  readonly key: Uint8Array;
  /** Those that the container keeps on every member. */
  readonly meshAddresses: readonly string[];
  /** What its disks and its NICs are attached to, in words that a move does not change. */
  readonly disks: readonly string[];
  readonly nics: readonly string[];
}

export interface ApplicationSpec {
  readonly command: readonly string[];
  readonly cwd: string;
  readonly uid: number;
  readonly gid: number;
  readonly groups: readonly number[];
  /** A name or a number. Empty: SIGTERM. */
  readonly stopSignal: string;
  /** The bounding set, by names such as `net_raw`. Undefined: all that the container has. */
  readonly capabilities?: readonly string[] | undefined;
  /** Whether the command runs below our init, which then has its user. Undefined: below one of root, unless it is a known init itself. */
  readonly hasInit?: boolean | undefined;
  /** False: its output is a pipe. Undefined: it has the console, but as process 1 not as its controlling terminal. */
  readonly hasTerminal?: boolean | undefined;
  readonly hasEmptyInput?: boolean;
  readonly noNewPrivileges?: boolean;
  /** The root file system is read-only. A missing `cwd` is created first. */
  readonly readonlyRoot?: boolean;
  /** The size of `/dev/shm`. Undefined: the kernel's default. */
  readonly shmBytes?: number | undefined;
  readonly files?: readonly OciFile[];
}

/** A CA, in PEM. Either part is empty while the operator has set only the other. */
export interface TpmAuthority {
  readonly certificate: string;
  readonly key: string;
}

export interface VmSpec extends CommonSpec {
  readonly type: 'virtual-machine';
  /** The root disk comes first. */
  readonly disks: readonly DiskSpec[];
  /** Directories of the host that the guest mounts. */
  readonly mounts: readonly ShareSpec[];
  readonly nics: readonly VmNicSpec[];
  /** Names of the TPM devices. */
  readonly tpms: readonly string[];
  /** Signs the certificates of a TPM that is used for the first time. */
  readonly tpmAuthority?: TpmAuthority | undefined;
  /** USB and PCI passthrough. */
  readonly usbs: readonly UsbSpec[];
  readonly pcis: readonly PciSpec[];
  /** The CPU to boot with, in QEMU's names: a model such as `kvm64`, and flags such as `avx2` or `-svm`. Default: the host's CPU. */
  readonly cpuModel?: { readonly baseline: string; readonly flags: readonly string[] };
  /** Boots with the devices and CPUs of the first release, whose daemons can then save, resume and receive it. */
  readonly bootsAsFirstRelease?: true;
}
