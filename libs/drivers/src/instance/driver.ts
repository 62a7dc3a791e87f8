import type { Duplex } from 'node:stream';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import type { DeviceMatch, DiskLoss, GuestProblem } from './guest-reports.js';
import type { PortTarget } from './port-target.js';
import type { ConsoleSession, ExecRequest, ExecSession } from './sessions.js';
import type { InstanceSpec } from './spec/instance-spec.js';
import type { StageListener } from './start-stages.js';

/** Whether this member can run the driver. */
export interface DriverProbe {
  readonly usable: boolean;
  /** Why it is not usable, for an operator; empty when usable. */
  readonly reason: string;
  readonly version: string;
  /** `lxc_features` of the server's environment: name → whether present. */
  readonly features: Readonly<Record<string, boolean>>;
}

/** Identifies an instance where a driver needs no spec. */
export type InstanceRef = Pick<InstanceSpec, 'id' | 'key'>;

export interface InstanceHandle {
  /** Init process of the instance as the host sees it. */
  readonly pid: number;
  /** The instance was recovered, but does not respond. Until it does, it can only be killed. */
  readonly isUnresponsive?: true;
  /** The instance was recovered, and has halted with an error. */
  readonly isFailing?: true;
  /** A VM that has just started runs under software emulation, because the host has no KVM. */
  readonly isEmulated?: boolean;
  /** A VM that has just started with Secure Boot has no keys enrolled. */
  readonly lacksSecureBootKeys?: boolean;
}

/**
 * `poweroff`: the guest has shut down on purpose. Only VMs report it: for a container that looks like any other exit.
 * `fenced`: the member lost its cluster, and a different member may run the instance now.
 */
export type StopTarget = 'stop' | 'poweroff' | 'reboot' | 'fenced';

export interface FreezeOptions {
  /** The fence thaws a container if the daemon dies, or is silent for a whole lease. Ask `isFrozen` before you rely on the freeze. */
  readonly isBrief?: boolean;
}

/** The events that a driver reports to the daemon. */
export interface DriverEvents {
  /** The guest has ended without a shutdown, and neither the driver nor the fence has killed it. `stopped` follows. */
  crashed?(ref: InstanceRef, cause: string, exitStatus?: number): void;
  /**
   * The instance ended by itself or was stopped; its processes are gone, its host side not yet cleaned up.
   * `reboot`: it asked to be started again.
   */
  stopped(instance: InstanceRef, target: StopTarget): void;
  /** A running instance hangs or has halted with an error, such as full or unreachable storage. False: it works again. */
  failing?(instance: InstanceRef, isFailing: boolean): void;
  /** The cause of a failure, also of one that the instance survives. Undefined: it is over. */
  problem?(instance: InstanceRef, problem: GuestProblem | undefined): void;
  diskLost?(instance: InstanceRef, loss: DiskLoss, concerns: DeviceMatch): void;
  /** Called at every stage of a virtual machine's start, if there is a scriptlet. */
  readonly atStage?: StageListener;
}

/**
 * Runs one type of instance on this member. Keeps no durable state of its own.
 *
 * 1. `start` leaves nothing behind on failure or abort: no process, mount, network interface or file.
 * 2. Every method may be called again after it failed.
 * 3. Faults carry text fit for the user.
 * 4. It gets only specs of its own type, also in the methods of `capabilities/`: the daemon chooses both by the instance's type.
 */
export interface InstanceDriver<Spec extends InstanceSpec = InstanceSpec> {
  readonly type: Spec['type'];
  /** Checks the host again at each call. */
  probe(): Promise<DriverProbe>;
  /** Starts receiving callbacks from the host. Called once, before anything else. */
  open(events: DriverEvents): Promise<void>;
  /** Stops receiving callbacks. Instances keep running. */
  close(): Promise<void>;
  start(spec: Spec, signal: AbortSignal): Promise<InstanceHandle>;
  /** Finds an instance again after the daemon restarted. Undefined: it is not running. */
  recover(spec: InstanceRef): Promise<InstanceHandle | undefined>;
  /** Asks for a clean shutdown and does not wait for it; the end is reported through `DriverEvents.stopped`. */
  requestShutdown(spec: Spec): Promise<void>;
  /** Ends the instance now. Resolves when its processes are gone; `stopped` is reported as well. */
  kill(spec: Spec): Promise<void>;
  /** Host-side clean-up after `stopped`: run files, leftovers of mounts. Safe to repeat. */
  release(spec: InstanceRef): Promise<void>;
  /** Removes logs and everything else that is kept between runs, when the instance is deleted. Safe to repeat. */
  forget(spec: InstanceRef): Promise<void>;
  freeze(spec: Spec, options?: FreezeOptions): Promise<void>;
  unfreeze(spec: Spec): Promise<void>;
  /** Until the returned function is called, the guest is resumed if this process dies. */
  thawAfterCrash?(spec: InstanceRef): Promise<() => void>;
  isFrozen(spec: InstanceRef): Promise<boolean>;
  /** Live figures; `status` and `disk` are filled in by the daemon. */
  state(spec: Spec, handle: InstanceHandle): Promise<Omit<InstanceState, 'status' | 'status_code' | 'disk'>>;
  /** Why limits have no effect on this host, as sentences. Ask only for a running instance. */
  ignoredLimits?(config: Readonly<Record<string, string>>): string[];
  /** The IDs of the running containers that a release before 0.5.0 has started. They refuse commands and file transfers. */
  withoutConfinementRecord?(): number[];
  /** Applies changed limits and added or removed devices to a running instance. */
  update(before: Spec, after: Spec, handle: InstanceHandle): Promise<void>;
  exec(spec: Spec, handle: InstanceHandle, request: ExecRequest): Promise<ExecSession>;
  openConsole(spec: Spec, size: { readonly width: number; readonly height: number }): Promise<ConsoleSession>;
  consoleLog(spec: Spec): Promise<Buffer>;
  clearConsoleLog(spec: Spec): Promise<void>;
  /** A stream speaking SFTP version 3, confined to the instance's tree; works on stopped instances (handle undefined). */
  openFiles(spec: Spec, handle: InstanceHandle | undefined): Promise<Duplex>;
  /** As `openFiles`, with a server that reads its requests from a connection of `lendInput`. */
  openFilesFor?(spec: Spec, handle: InstanceHandle | undefined, input: string): Promise<Duplex>;
  /** A TCP connection that is made inside the running instance, and ends with it. `signal` gives up connecting, and has no effect later. */
  connectPort(spec: Spec, target: PortTarget, signal: AbortSignal): Promise<Duplex>;
  /** Log files by name (`lxc.log`, `console.log`, …) → absolute path. */
  logFiles(spec: InstanceRef): Promise<ReadonlyMap<string, string>>;
  /** Text for the user about why the last start failed, from the driver's own log. */
  lastFailure(spec: InstanceRef): Promise<string>;
}
