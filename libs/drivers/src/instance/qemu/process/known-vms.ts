import { Fault } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { isRunning, type ProcessIdentity } from '../../../host/kernel/detached.js';
import type { DriverEvents, InstanceRef, StopTarget } from '../../driver.js';
import { readRunRecord } from '../../run-record.js';
import { endVm, endProcess, endUnrecorded } from './vm-end.js';
import { filesOf, type QemuPaths } from './vm-start.js';
import { doesNotRespond } from '../monitor/qmp-client.js';
import { wasFenced } from '../../lease/member-lease.js';
import { type VmEvents, RunningVm } from './running-vm.js';

/** Time for QEMU to open its files and devices, in milliseconds. It takes about 100; huge pages take longer. */
const START_WAIT_MS = 120_000;

/** Time for a QEMU that an earlier daemon started, in milliseconds. One whose storage is out of reach may be silent for hours. */
const FOUND_WAIT_MS = 5_000;

interface Listener extends Pick<DriverEvents, 'problem' | 'diskLost' | 'crashed'> {
  /** Its QEMU runs, whether it answers or not. */
  found?(ref: InstanceRef, process: ProcessIdentity): void;
  reset(ref: InstanceRef): void;
  /** See {@link VmEvents.beforeQuit}. */
  beforeQuit?(vm: RunningVm): Promise<void>;
  failing(ref: InstanceRef, isFailing: boolean): void;
  stopped(ref: InstanceRef, target: StopTarget): void;
}

/** The VMs that run here, also those that an earlier daemon started. */
export class KnownVms {
  private readonly machines = new Map<string, RunningVm>();
  /** Keys of running VMs whose QEMU did not answer. */
  private readonly unresponsive = new Set<string>();

  constructor(
    private readonly paths: QemuPaths,
    private readonly tell: Listener,
    private readonly foundWaitMs = FOUND_WAIT_MS,
  ) {}

  close(): void {
    for (const machine of this.machines.values()) machine.close();
    this.machines.clear();
  }

  has(key: string): boolean {
    return this.machines.has(key);
  }

  /** Unlike {@link find}, it never waits for QEMU. */
  connected(key: string): RunningVm | undefined {
    return this.machines.get(key);
  }

  /** @throws Fault `unavailable` when it runs and does not answer */
  async find(ref: InstanceRef): Promise<RunningVm | undefined> {
    const known = this.machines.get(ref.key);
    if (known !== undefined) return known;
    const process = await this.processOf(ref);
    if (process === undefined) return undefined;
    if (this.unresponsive.has(ref.key)) throw doesNotRespond();
    return this.adopt(ref, process, this.foundWaitMs);
  }

  /** As {@link find}, but retries an unresponsive VM. @returns Its process, if it still does not answer. */
  async findAgain(ref: InstanceRef): Promise<RunningVm | ProcessIdentity | undefined> {
    const known = this.machines.get(ref.key);
    if (known !== undefined) return known;
    const process = await this.processOf(ref);
    if (process === undefined) {
      await endUnrecorded(filesOf(this.paths, ref.key).folder);
      return undefined;
    }
    try {
      return await this.adopt(ref, process, this.foundWaitMs);
    } catch {
      // It has ended, or it is reported as unresponsive and asked again.
      const stillRuns = await this.processOf(ref);
      if (stillRuns !== undefined) this.unresponsive.add(ref.key);
      return stillRuns;
    }
  }

  /** @throws Fault when it does not run, or does not answer */
  async require(ref: InstanceRef): Promise<RunningVm> {
    const machine = await this.find(ref);
    if (machine === undefined || !isRunning(machine.process)) throw notRunning();
    return machine;
  }

  /** Registers a VM that has just started, and reports its end from now on. @returns Undefined if it has exited already. */
  started(ref: InstanceRef, process: ProcessIdentity): Promise<RunningVm | undefined> {
    return this.adopt(ref, process, START_WAIT_MS);
  }

  /** Also kills a VM that does not answer. */
  async kill(ref: InstanceRef): Promise<void> {
    const machine = this.machines.get(ref.key);
    if (machine !== undefined) return endVm(machine);
    const process = await this.processOf(ref);
    if (process === undefined) return;
    await endProcess(process);
    this.unresponsive.delete(ref.key);
    if (!this.machines.has(ref.key)) this.tell.stopped(ref, 'stop');
  }

  /** Kills the QEMU of a failed start, without reporting its end. */
  async abandon(ref: InstanceRef): Promise<void> {
    const machine = this.machines.get(ref.key);
    if (machine !== undefined) machine.isSilent = true;
    const process = await this.processOf(ref);
    if (process !== undefined) await endProcess(process);
    await machine?.ended;
    this.machines.delete(ref.key);
  }

  private async processOf({ key }: InstanceRef): Promise<ProcessIdentity | undefined> {
    const record = await readRunRecord(this.paths.runDir, key);
    return record !== undefined && isRunning(record.init) ? record.init : undefined;
  }

  private async adopt(ref: InstanceRef, process: ProcessIdentity, waitMs: number): Promise<RunningVm | undefined> {
    const { folder, consoleLog } = filesOf(this.paths, ref.key);
    this.tell.found?.(ref, process);
    const current = (): InstanceRef => ({ key: ref.key, id: machine?.id ?? ref.id });
    const news: VmEvents = {
      reset: () => this.tell.reset(ref),
      beforeQuit: async () => (machine === undefined ? undefined : this.tell.beforeQuit?.(machine)),
      failing: (isFailing) => this.tell.failing(current(), isFailing),
      problem: (problem) => this.tell.problem?.(current(), problem),
      diskLost: (loss, concerns) => this.tell.diskLost?.(current(), loss, concerns),
    };
    const machine: RunningVm | undefined = await RunningVm.connect(ref, process, { folder, consoleLog, waitMs }, news);
    this.unresponsive.delete(ref.key);
    if (machine === undefined) return undefined;
    this.machines.set(ref.key, machine);
    void machine.ended.then(() => this.onEnded(machine));
    return machine;
  }

  private onEnded(machine: RunningVm): void {
    if (this.machines.get(machine.key) === machine) this.machines.delete(machine.key);
    if (machine.isSilent) return;
    const isFenced = wasFenced(this.paths.runDir, machine.key);
    if (!isFenced && machine.failure !== undefined && machine.target === 'stop')
      this.tell.crashed?.({ key: machine.key, id: machine.id }, machine.failure);
    this.tell.stopped({ key: machine.key, id: machine.id }, isFenced ? 'fenced' : machine.target);
  }
}

/** The error text of Incus. */
export const notRunning = (): Fault => new Fault('invalid', 'Instance is not running', coded('instance-stopped'));
