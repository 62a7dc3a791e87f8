import type { StageListener } from './start-stages.js';
import type { Socket } from 'node:net';
import type { Duplex, Readable, Writable } from 'node:stream';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import type { VlanLink } from '../network/links/vlan-links.js';
import type { NicRules } from '../network/firewall/nic-filter.js';
import type { DiskLimits, DiskSpec } from './disk.js';
import type { PciSpec, UsbSpec, VirtualFunctionSpec } from './host-device.js';
import type { MadeSource } from './made-source.js';
import type { ProxySpec } from './proxies/proxy.js';
import type { DeviceMatch, DiskLoss, GuestProblem } from './guest-reports.js';

export type InstanceType = 'container' | 'virtual-machine';

/** Whether this member can run the driver, in words for an operator when it cannot. */
export interface DriverProbe {
  readonly usable: boolean;
  /** Why not; empty when usable. */
  readonly reason: string;
  readonly version: string;
  /** `lxc_features` of the server's environment: name → whether present. */
  readonly features: Readonly<Record<string, boolean>>;
}

/** One range of a user-namespace map: `count` ids from `containerId` on are `hostId` and up on the host. */
export interface IdRange {
  readonly kind: 'uid' | 'gid' | 'both';
  readonly containerId: number;
  readonly hostId: number;
  readonly count: number;
}

/** A directory or file of the host mounted into the instance. Everything is resolved: no pool names, no relative sources. */
export interface MountSpec {
  readonly device: string;
  readonly source: string;
  /** Absolute path inside the instance. */
  readonly target: string;
  readonly readonly: boolean;
  readonly recursive: boolean;
  readonly isFile: boolean;
  /** Mount with the instance's id map, so that the host's ids appear as the instance's. */
  readonly idmapped: boolean;
  readonly options: readonly string[];
  /** What the driver has to make at `source` first. */
  readonly made?: MadeSource;
  /** It is made but not mounted: another one has the target. */
  readonly shadowed?: boolean;
  /** How a virtual machine gets it. Default: by virtiofs where the host has it, else by 9p. */
  readonly bus?: '9p' | 'virtiofs';
  /** What a virtual machine may cache of it, with virtiofs. Default: everything, for a second. */
  readonly cache?: 'none' | 'metadata' | 'unsafe';
  /** How many threads serve it, with virtiofs. */
  readonly threads?: number;
  /** The only owners that a virtual machine sees in it and can give to files. Default: all, with the ids of the host. */
  readonly owners?: readonly IdRange[];
}

/** Seen from the instance: what comes in and what goes out. */
export interface NicLimitValues {
  /** Bits per second. */
  readonly ingressBits?: number;
  readonly egressBits?: number;
  /** Of what goes to the instance, for queueing disciplines of the host. */
  readonly priority?: number;
  /** Packets the host side keeps. */
  readonly queueLength?: number;
}

/** A network interface, resolved: what the host side is called and what it is attached to. */
/** Where OVN connects an interface. */
export interface OvnPortSpec {
  /** Address of Open vSwitch's database. */
  readonly openVSwitch: string;
  readonly bridge: string;
  readonly logicalPort: string;
}

export interface NicSpec {
  readonly device: string;
  /**
   * `bridged`, `p2p` and `routed` have an end on the host. `macvlan` and `ipvlan` share their parent, and `physical` is the parent
   * itself, which the host gets back when the instance stops.
   */
  readonly kind: 'bridged' | 'p2p' | 'routed' | 'macvlan' | 'ipvlan' | 'physical';
  /** Name inside the instance. */
  readonly name: string;
  /** Host side of the veth pair, at most 15 characters; empty without one. */
  readonly hostName: string;
  readonly hwaddr: string;
  /** Bridge to attach the host side to, or the interface that is shared; undefined for p2p. */
  readonly parent: string | undefined;
  readonly mtu: number | undefined;
  /** Networks that the host reaches through this interface, or through its bridge. */
  readonly routes: readonly string[];
  /** Fixed addresses of a bridged NIC, at most one of each family: the next hops of its routes. Without one a route is on-link. */
  readonly nextHops?: readonly string[];
  /** The host side is a port of Open vSwitch, for a logical port of OVN. */
  readonly ovnPort?: OvnPortSpec;
  /** What it may send and get. Default: everything. */
  readonly rules?: NicRules | undefined;
  /** It and other isolated ports of the bridge do not reach each other. */
  readonly isolated?: boolean;
  /** What it sends may come back to it, as when it calls itself by a forwarded address. */
  readonly hairpin?: boolean;
  readonly limits?: NicLimitValues;
  /** As if its cable were pulled out. */
  readonly isDisconnected?: boolean;
  /** How macvlan or ipvlan interfaces of one parent reach each other. */
  readonly mode?: string;
  /** The parent is this VLAN, which is made where it is missing and removed with the last interface on it. */
  readonly parentVlan?: VlanLink;
  /** Of an InfiniBand interface, which is `physical`: all 20 bytes of its new address, or the last 8. */
  readonly portAddress?: string;
  /** Of `physical`: the parent belongs to this card. */
  readonly virtualFunction?: VirtualFunctionSpec;
  /** VLANs of its bridge that it is in; undefined: as the bridge has it. */
  readonly vlans?: PortVlans;
  /** Of `routed` and `ipvlan`. */
  readonly routed?: RoutedAddresses;
  /** Of a virtual machine, among its disks and interfaces: the highest boots first. */
  readonly bootPriority?: number;
  /** Of a virtual machine. Default: virtio. */
  readonly bus?: 'usb';
}

/** VLANs of a port of a bridge. */
export interface PortVlans {
  /** Of packets without a tag; `none`: they are dropped. Undefined: that of the bridge. */
  readonly untagged: number | 'none' | undefined;
  /** Numbers and ranges, as in `5` and `10-20`. */
  readonly tagged: readonly string[];
}

/** Single addresses that the host routes to an interface, instead of being in a network with it. */
export interface RoutedAddresses {
  /** Those of ipvlan in mode `l2` have a prefix length. */
  readonly addresses: readonly string[];
  /** Default routes inside: by an address, or where there is none by the interface itself. */
  readonly gateways: readonly { readonly family: 4 | 6; readonly via: string | undefined }[];
  /** Of the end on the host. */
  readonly hostAddresses: readonly string[];
  /** Networks behind the addresses. */
  readonly routes: readonly string[];
  /** Interface of the host whose neighbours find the addresses here. */
  readonly uplink: string | undefined;
  /** Families whose addresses must not be in use there yet. */
  readonly probed: readonly (4 | 6)[];
  /** Routing tables of the host that get the routes, besides that of the VRF. */
  readonly tables: readonly { readonly family: 4 | 6; readonly table: number }[];
  readonly vrf: string | undefined;
}

/** Everything a driver needs to run one instance. Built by the daemon from the store; drivers read nothing else. */
export interface InstanceSpec {
  readonly id: number;
  readonly uuid: string;
  readonly project: string;
  readonly name: string;
  /** Name on disk and for the driver: `name` in the default project, else `project_name`. */
  readonly key: string;
  /** Kernel name: x86_64, aarch64, i686, … */
  readonly architecture: string;
  readonly privileged: boolean;
  /** Empty when privileged. */
  readonly idmap: readonly IdRange[];
  /** Directory of the instance's volume; the root file system is `rootfs` below it. */
  readonly volumePath: string;
  readonly rootfsPath: string;
  readonly rootReadonly: boolean;
  /** The expanded configuration, volatile keys included. */
  readonly config: Readonly<Record<string, string>>;
  /** Folders and files of the host. A virtual machine gets folders only, shared with its guest. */
  readonly mounts: readonly MountSpec[];
  /** Folders, files and block devices of the host that a container reads and writes within limits. */
  readonly limited?: readonly { readonly path: string; readonly limits: DiskLimits }[];
  /** ZFS datasets that a container manages itself. */
  readonly datasets?: readonly string[];
  /** Of a virtual machine, the root disk first. Containers have none. */
  readonly disks?: readonly DiskSpec[];
  readonly nics: readonly NicSpec[];
  /** The CPU of a VM that boots, in QEMU's names: a model such as `kvm64`, and flags such as `avx2` or `-svm`. Default: the host's. */
  readonly cpuModel?: { readonly baseline: string; readonly flags: readonly string[] };
  /** Devices of a virtual machine that are TPMs. */
  readonly tpms?: readonly string[];
  /** Hardware of the host that a virtual machine gets. Containers get device files, which are mounts. */
  readonly usbs?: readonly UsbSpec[];
  readonly pcis?: readonly PciSpec[];
  /**
   * Set for an instance that other members may start when this one is lost: it runs for as long as the member's lease lasts,
   * and starts only under the lease that the member had when it knew the instance to be its own. See `MemberLease`.
   */
  readonly leaseEpoch?: string | undefined;
  readonly proxies: readonly ProxySpec[];
}

export interface InstanceHandle {
  /** Init process of the instance as the host sees it. */
  readonly pid: number;
  /** It was found again, and does not answer: it can only be killed until it does. */
  readonly isUnresponsive?: true;
  /** It was found again, and has stopped with an error. */
  readonly isFailing?: true;
  /** Of a virtual machine that has just started: the host cannot virtualize. */
  readonly isEmulated?: boolean;
  /** A VM that has just started with Secure Boot has no keys enrolled. */
  readonly lacksSecureBootKeys?: boolean;
}

/** `fenced`: its member had lost the cluster, and another one may run it by now. */
export type StopTarget = 'stop' | 'reboot' | 'fenced';

/** What a driver tells the daemon without being asked. */
export interface DriverEvents {
  /**
   * The instance ended by itself or was stopped; its processes are gone, its host side not yet cleaned up.
   * `reboot`: it asked to be started again.
   */
  stopped(instance: { readonly key: string; readonly id: number }, target: StopTarget): void;
  /** A running instance does not respond or has stopped with an error, as when its storage is full or out of reach. Or it works again. */
  failing?(instance: { readonly key: string; readonly id: number }, isFailing: boolean): void;
  /** The cause of a failure, also of one that the instance survives. Undefined: it is over. */
  problem?(instance: { readonly key: string; readonly id: number }, problem: GuestProblem | undefined): void;
  diskLost?(instance: { readonly key: string; readonly id: number }, loss: DiskLoss, concerns: DeviceMatch): void;
  /** Called at every stage of a virtual machine's start, if there is a scriptlet. */
  readonly atStage?: StageListener;
}

export interface ExecRequest {
  readonly command: readonly string[];
  /** Everything the command gets, but for `container=lxc`, which containers add where it is not set. */
  readonly environment: Readonly<Record<string, string>>;
  readonly user: number;
  readonly group: number;
  readonly cwd: string;
  /** With a terminal: its size. Without: three separate streams. */
  readonly terminal: { readonly width: number; readonly height: number } | undefined;
  /**
   * Files that a command without a terminal appends its output to, also what it leaves running; it then has no stdin, and the
   * session's streams stay empty. Default: the session's streams.
   */
  readonly output?: { readonly stdout: string; readonly stderr: string };
}

/** A command running inside an instance. Its streams end with it, complete, even if processes that it left running hold them. */
export interface ExecSession {
  /** Terminal input, or stdin. Ending it closes the command's stdin. */
  readonly stdin: Writable;
  /** Terminal output, or stdout. */
  readonly stdout: Readable;
  /** Undefined with a terminal. */
  readonly stderr: Readable | undefined;
  /** Exit status of the command: 126 not executable, 127 not found, 128+N killed by signal N. */
  readonly exited: Promise<number>;
  resize(width: number, height: number): void;
  signal(number: number): void;
}

export interface ConsoleSession {
  readonly stream: Duplex;
  readonly closed: Promise<void>;
  resize(width: number, height: number): void;
  close(): void;
}

/** Ability to judge `raw.lxc` before an instance is ever started with it. */
export interface RawConfigChecking {
  /** @returns What is wrong, or undefined. */
  rawConfigError(text: string): Promise<string | undefined>;
}

export const canCheckRawConfig = (driver: InstanceDriver): driver is InstanceDriver & RawConfigChecking => 'rawConfigError' in driver;

/** Counters of a network interface as the instance sees it. */
export interface NetworkFigures {
  readonly device: string;
  readonly receivedBytes: number;
  readonly receivedPackets: number;
  readonly receivedErrors: number;
  readonly receivedDropped: number;
  readonly sentBytes: number;
  readonly sentPackets: number;
  readonly sentErrors: number;
  readonly sentDropped: number;
}

/** What a running instance uses and has used, for the metrics endpoint. Sizes in bytes. */
export interface InstanceFigures {
  readonly cpus: number;
  /** By what the processor did, such as `user` and `system`; virtual machines know more kinds. */
  readonly cpuSeconds: readonly { readonly cpu: string; readonly mode: string; readonly seconds: number }[];
  /** By the name that the contract's series have, such as `MemTotal`. */
  readonly memoryBytes: Readonly<Record<string, number>>;
  readonly oomKills: number;
  readonly disks: readonly {
    readonly device: string;
    readonly readBytes: number;
    readonly reads: number;
    readonly writtenBytes: number;
    readonly writes: number;
  }[];
  readonly filesystems: readonly {
    readonly device: string;
    readonly type: string;
    readonly mountpoint: string;
    readonly sizeBytes: number;
    readonly freeBytes: number;
    readonly availableBytes: number;
  }[];
  readonly networks: readonly NetworkFigures[];
  readonly processes: number;
}

/** Ability to keep what an instance has in memory, so that it goes on later where it was. */
export interface StateKeeping {
  /**
   * Writes the running instance's memory to a file, calls `record`, and then ends the instance. If either fails it runs on, and there
   * is no file.
   */
  saveState(spec: InstanceSpec, path: string, signal: AbortSignal, record: () => Promise<void>): Promise<void>;
  /**
   * Writes the running instance's memory to a file, for a snapshot. The instance stands still until `meanwhile` has kept its disks
   * as they are at that moment, and runs on, whatever happens. On failure there is no file.
   */
  copyState(spec: InstanceSpec, path: string, signal: AbortSignal, meanwhile: () => Promise<void>): Promise<void>;
  /** As `start`, with the memory from the file. Removes the file before the instance can change its disks. */
  startFromState(spec: InstanceSpec, path: string, signal: AbortSignal): Promise<InstanceHandle>;
}

/** A connection between both ends of a move. */
export interface LiveConnection extends Duplex {
  /** Resolves when the other end has taken everything that was written so far. Undefined: nothing waits on the way. */
  untilTaken?: () => Promise<void>;
}

/** Connects both ends of a move, by a name that both know. The source asks for a connection, the target waits for it. */
export type LiveConnect = (name: string) => Promise<LiveConnection>;

export interface LiveOrder {
  /** Devices of the disks that go along. The others are on storage that both members see. */
  readonly disks: readonly string[];
  readonly signal: AbortSignal;
  /** Bytes of the step that is under way. */
  readonly onProgress: (bytes: number) => void;
}

/**
 * Ability to move a running instance without ending it. After both ends have succeeded it stands still at both, until
 * `resumeLocally` and `endLocally` have said where it runs: so whoever dies in between leaves nothing that runs twice.
 */
export interface LiveMoving {
  /** @returns Why the instance cannot move while it runs as it is. Undefined: it can. */
  liveObstacle(spec: InstanceSpec): string | undefined;
  /** Sends the instance while it runs. Resolves when all is sent and it stands still; on failure it runs on. */
  sendLive(spec: InstanceSpec, connect: LiveConnect, order: LiveOrder): Promise<void>;
  /** As `start`, with memory and disks from the other end. The instance stands still when this resolves. */
  receiveLive(spec: InstanceSpec, accept: LiveConnect, signal: AbortSignal): Promise<void>;
  /**
   * Copies the volume of a running instance to that of `after`, on this member. When this resolves, the instance is paused and both
   * volumes are equal. `resumeLocally` then chooses one and resumes it. @throws Fault; `resumeLocally` has to be called then, too
   */
  copyLive(spec: InstanceSpec, after: InstanceSpec, order: LiveOrder): Promise<void>;
  /** From now on it runs here, whichever end this is, also after a crash of the daemon. Safe to repeat. @returns Undefined: it ended. */
  resumeLocally(spec: InstanceSpec): Promise<InstanceHandle | undefined>;
  /** It runs at the other end, and is gone here with everything but its volume. Safe to repeat. */
  endLocally(ref: Pick<InstanceSpec, 'id' | 'key'>): Promise<void>;
}

export const canMoveLive = (driver: InstanceDriver): driver is InstanceDriver & LiveMoving => 'sendLive' in driver;

export const canKeepState = (driver: InstanceDriver): driver is InstanceDriver & StateKeeping => 'saveState' in driver;

/** Ability to show an instance's screen. */
export interface GraphicalConsole {
  /** A connection that speaks SPICE. A client opens several for one session. */
  openScreen(spec: InstanceSpec): Promise<Duplex>;
  /** What it shows now, as PNG. */
  takeScreenshot(spec: InstanceSpec): Promise<Buffer>;
}

export const hasScreen = (driver: InstanceDriver): driver is InstanceDriver & GraphicalConsole => 'openScreen' in driver;

/** Ability to copy all memory of a running instance, for debuggers. */
export interface MemoryDumping {
  /** @param format Such as `elf`. The instance stands still until all is read. @throws Fault `invalid` for an unknown one */
  dumpMemory(spec: InstanceSpec, format: string): Promise<Readable>;
}

export const canDumpMemory = (driver: InstanceDriver): driver is InstanceDriver & MemoryDumping => 'dumpMemory' in driver;

/** A running instance to be measured. */
export interface MeasuredInstance {
  readonly spec: InstanceSpec;
  readonly handle: InstanceHandle;
  /** What it has mounted, by the path on the host; the root file system with `/` as its mount point. */
  readonly filesystems: readonly { readonly source: string; readonly mountpoint: string }[];
}

/** Ability to measure many instances in one go. */
export interface Measuring {
  /** @returns By the instance's id, without those that ended meanwhile. */
  measure(instances: readonly MeasuredInstance[]): Promise<ReadonlyMap<number, InstanceFigures>>;
}

export const canMeasure = (driver: InstanceDriver): driver is InstanceDriver & Measuring => 'measure' in driver;

/** Who made a connection from inside an instance. */
export interface Guest {
  readonly instanceId: number;
  /** Init process of the instance then: another run of it is another machine. */
  readonly initPid: number;
  /** It is root of the instance, not of one inside. */
  readonly isRoot: boolean;
}

/** Ability to tell from which instance a unix connection comes. */
export interface GuestRecognizing {
  /** @returns Undefined for every process that is in no instance of this driver. */
  guestOf(connection: Socket): Guest | undefined;
}

export const canRecognizeGuests = (driver: InstanceDriver): driver is InstanceDriver & GuestRecognizing => 'guestOf' in driver;

/** What programs in a guest hear of it. */
export interface GuestEvent {
  readonly type: 'config' | 'device';
  readonly timestamp: string;
  readonly metadata: unknown;
}

export interface GuestServing {
  /** @returns Undefined when no such instance runs. */
  readonly find: (key: string) => InstanceSpec | undefined;
  /** Gets each connection of a guest's agent; it speaks HTTP. */
  readonly serve: (key: string, connection: Duplex) => void;
}

/** Ability to connect guests with their host that are no processes of it. */
export interface GuestConnecting {
  /** @returns Ends all connections, and takes no more. */
  listenToGuests(serving: GuestServing): Promise<() => Promise<void>>;
  /** Does nothing where the guest has nobody to tell. */
  notifyGuest(spec: InstanceSpec, event: GuestEvent): Promise<void>;
}

export const canConnectGuests = (driver: InstanceDriver): driver is InstanceDriver & GuestConnecting => 'listenToGuests' in driver;

/**
 * Runs one type of instance on this member. Keeps no durable state of its own.
 *
 * 1. `start` leaves nothing behind on failure or abort: no process, mount, network interface or file.
 * 2. Every method may be called again after it failed.
 * 3. Faults carry text fit for the user.
 */
export interface InstanceDriver {
  readonly type: InstanceType;
  /** Looks at the host again each time. */
  probe(): Promise<DriverProbe>;
  /** Starts receiving callbacks from the host. Called once, before anything else. */
  open(events: DriverEvents): Promise<void>;
  /** Stops receiving callbacks. Instances go on running. */
  close(): Promise<void>;
  start(spec: InstanceSpec, signal: AbortSignal): Promise<InstanceHandle>;
  /** Finds an instance again after the daemon restarted. Undefined: it is not running. */
  recover(spec: Pick<InstanceSpec, 'id' | 'key'>): Promise<InstanceHandle | undefined>;
  /** Asks for a clean shutdown and does not wait for it; the end is reported through `DriverEvents.stopped`. */
  requestShutdown(spec: InstanceSpec): Promise<void>;
  /** Ends the instance now. Resolves when its processes are gone; `stopped` is reported as well. */
  kill(spec: InstanceSpec): Promise<void>;
  /** Host-side clean-up after `stopped`: run files, leftovers of mounts. Safe to repeat. */
  release(spec: Pick<InstanceSpec, 'id' | 'key'>): Promise<void>;
  /** The instance was deleted: logs and everything else kept between runs goes. Safe to repeat. */
  forget(spec: Pick<InstanceSpec, 'id' | 'key'>): Promise<void>;
  freeze(spec: InstanceSpec): Promise<void>;
  unfreeze(spec: InstanceSpec): Promise<void>;
  isFrozen(spec: Pick<InstanceSpec, 'id' | 'key'>): Promise<boolean>;
  /** Live figures; `status` and `disk` are filled in by the daemon. */
  state(spec: InstanceSpec, handle: InstanceHandle): Promise<Omit<InstanceState, 'status' | 'status_code' | 'disk'>>;
  /** Applies changed limits and added or removed devices to a running instance. */
  update(before: InstanceSpec, after: InstanceSpec, handle: InstanceHandle): Promise<void>;
  exec(spec: InstanceSpec, handle: InstanceHandle, request: ExecRequest): Promise<ExecSession>;
  openConsole(spec: InstanceSpec, size: { readonly width: number; readonly height: number }): Promise<ConsoleSession>;
  consoleLog(spec: InstanceSpec): Promise<Buffer>;
  clearConsoleLog(spec: InstanceSpec): Promise<void>;
  /** A stream speaking SFTP version 3, confined to the instance's tree; works on stopped instances (handle undefined). */
  openFiles(spec: InstanceSpec, handle: InstanceHandle | undefined): Promise<Duplex>;
  /** Log files by name (`lxc.log`, `console.log`, …) → absolute path. */
  logFiles(spec: Pick<InstanceSpec, 'id' | 'key'>): Promise<ReadonlyMap<string, string>>;
  /** Text for the user about why the last start failed, from the driver's own log. */
  lastFailure(spec: Pick<InstanceSpec, 'id' | 'key'>): Promise<string>;
}
