import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { InstanceHandle } from '@incus/drivers/instance/driver.js';
import type { GuestProblem } from '@incus/drivers/instance/guest-reports.js';
import { watchesGuests } from '@incus/drivers/instance/capabilities/guest-watching.js';
import { appendFile } from '@incus/drivers/host/lanes/files.js';
import { clock } from '../../core/clock.js';
import { type EventHub, EventHubOf } from '../../core/events/event-hub.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { devicesOfType } from '../core/device-selectors.js';
import { driverRef } from '../core/driver-ref.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import type { Caller } from '../../core/access/caller.js';
import { isApplication } from '@incus/api/instances/oci-config.js';

/** Between two attempts to resume a VM whose storage failed, in milliseconds. */
const RESUME_MS = 5_000;

/** A driver leaves a flag undefined if it cannot tell; then the warning stays as it is. */
const START_WARNINGS = [
  {
    kind: 'softwareEmulation',
    flag: 'isEmulated',
    message: 'QEMU emulates the CPU, which is many times slower. Enable VT-x or AMD-V in the firmware, or nested virtualization',
  },
  {
    kind: 'secureBootWithoutKeys',
    flag: 'lacksSecureBootKeys',
    message: 'The variable store of the VM has no keys, so its firmware boots unsigned code. Enroll keys, or set security.secureboot=false',
  },
] as const;

interface Known {
  readonly problem: GuestProblem;
  readonly text: string;
  readonly retries: NodeJS.Timeout | undefined;
}

/** Reports why a running VM fails: in its state, its log, a warning and an event. Resumes it when its storage works again. */
@Injectable()
export class GuestProblems {
  private readonly known = new Map<number, Known>();
  /** A user who made room and then asks for a resume must not get an error because the daemon was faster. */
  private readonly recovered = new Set<number>();
  private readonly waiting = new Map<number, () => void>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @EventHubOf private readonly events: EventHub,
    @Log private readonly log: Log,
  ) {
    runtime.onChange((id) => {
      if (runtime.isRunning(id)) return;
      this.recovered.delete(id);
      this.clear(id);
    });
  }

  stop(): void {
    for (const { retries } of this.known.values()) clearInterval(retries);
  }

  /** The cause and the next step, for users. */
  textOf(id: number): string | undefined {
    const awaited = this.runtime.awaitingPaths.get(id);
    return this.known.get(id)?.text ?? (awaited && `It starts when its host path is back. ${awaited}`);
  }

  isHalted(id: number): boolean {
    return this.known.get(id)?.problem.isHalted === true;
  }

  /** @param verb What the request needs the guest to do. @throws Fault `invalid` if the VM is halted */
  refuseIfHalted(instance: InstanceRecord, verb: string): void {
    if (this.isHalted(instance.id)) throw this.refusal(instance, verb);
  }

  /**
   * Calls `listener` with a refusal when the VM is halted. Must be called while holding the instance's lock. @returns How to stop
   * listening.
   */
  onHalt(instance: InstanceRecord, verb: string, listener: (refusal: Fault) => void): () => void {
    this.waiting.set(instance.id, () => listener(this.refusal(instance, verb)));
    return () => void this.waiting.delete(instance.id);
  }

  /** Whether a known problem keeps the guest from a clean shutdown. */
  blocksShutdown(id: number): boolean {
    return this.runtime.isFailing(id) && this.known.has(id);
  }

  /** Tries to resume the VM, because the user may just have freed space. @throws Fault `invalid` if it still cannot shut down */
  async resumeForShutdown(instance: InstanceRecord): Promise<void> {
    const { id } = instance;
    const mayResume = this.isHalted(id) && !this.runtime.isBusy(id);
    if (!mayResume || !(await this.runtime.exclusive(id, 'freeze', () => this.resume(instance)))) throw this.refusal(instance, 'shut down');
  }

  /**
   * For an unfreeze request: resumes the VM if it is halted. Must be called while holding the instance's lock.
   * @returns True if the VM has recovered from a halt and runs. That recovery has its own event.
   * @throws Fault `invalid` if the VM is halted again
   */
  async resumeOnRequest(instance: InstanceRecord): Promise<boolean> {
    const { id } = instance;
    if (this.isHalted(id)) {
      this.runtime.setFrozen(id, false);
      if (!(await this.resume(instance))) throw this.refusal(instance, 'resume');
    }
    return this.recovered.delete(id) && !this.runtime.isFrozen(id);
  }

  /** Reports or resolves the warnings about how a guest was started. */
  reportStart(caller: Caller | undefined, { id, type, expandedConfig }: InstanceRecord, handle: InstanceHandle): void {
    const entity = { type: 'instance', id } as const;
    this.warnings.resolve({ kind: 'guestCrashed', entity });
    // A new QEMU has all disks.
    if (type === 'virtual-machine') this.warnings.resolve({ kind: 'diskReleased', entity });
    const ignored = this.runtime.driver(type).ignoredLimits?.(expandedConfig).join('. ');
    if (ignored) caller?.warn?.(ignored);
    if (ignored === '') this.warnings.resolve({ kind: 'limitIgnored', entity });
    else if (ignored !== undefined) this.warnings.report({ kind: 'limitIgnored', entity, message: ignored });
    for (const { kind, flag, message } of START_WARNINGS) {
      if (handle[flag] === true) this.warnings.report({ kind, entity, message });
      else if (handle[flag] === false) this.warnings.resolve({ kind, entity });
    }
  }

  /** The warning lasts until the next start. An application container has its exit status instead. */
  reportCrash(id: number, cause: string): void {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    const isAskedToEnd = ['stop', 'restart', 'move'].includes(this.runtime.activity(id) ?? '');
    if (instance === undefined || instance.ephemeral || isAskedToEnd || isApplication(instance.config)) return;
    const message = `${cause}. Read "incus info --show-log", and start it again`;
    this.warnings.report({ kind: 'guestCrashed', message, entity: { type: 'instance', id } });
  }

  /** Handles a driver's report. @param problem Undefined: the problem has ended. */
  follow(id: number, problem: GuestProblem | undefined): void {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    const wasHalted = this.isHalted(id);
    this.clear(id);
    if (instance === undefined) return;
    if (wasHalted && problem?.isHalted !== true) {
      this.recovered.add(id);
      this.events.lifecycle(eventOf(undefined, 'instance-resumed', instance));
      this.writeLog(instance, 'The VM runs again');
    }
    const isOnlyFrozen = problem?.kind === 'unresponsive' && this.runtime.frozenByFence.has(id);
    if (problem !== undefined && !isOnlyFrozen) this.report(instance, problem);
  }

  /** Must be called while holding the instance's lock. @returns Whether the VM keeps running. */
  private async resume(instance: InstanceRecord): Promise<boolean> {
    const driver = this.runtime.driver(instance.type);
    return watchesGuests(driver) && (await driver.resumeHalted(this.specs.known(instance))) === undefined;
  }

  /** The error for a request that needs the guest to run. */
  private refusal({ id, name }: InstanceRecord, verb: string): Fault {
    return new Fault('invalid', `Instance ${quote(name)} cannot ${verb}: ${this.textOf(id) ?? 'it has ended'}`);
  }

  private report(instance: InstanceRecord, problem: GuestProblem): void {
    const { id, name, project } = instance;
    const disks = devicesOfType(instance.expandedDevices, 'disk').filter(([device]) => problem.concerns?.(device) === true);
    const places = disks.map(
      ([device, { pool, source = '' }]) => `disk ${quote(device)} ${pool ? `in pool ${quote(pool)}` : `at ${quote(source)}`}`,
    );
    const text = describe(problem, places.join(' and ') || 'one of its disks');
    const mayRecover = problem.isHalted && (problem.kind === 'no-space' || problem.kind === 'io-error');
    this.known.set(id, { problem, text, retries: mayRecover ? clock.every(RESUME_MS, () => this.retry(id)) : undefined });
    this.log.warn({ instance: name, project, reason: text }, 'a VM has a problem');
    this.warnings.report({ kind: 'guestFailing', message: `Instance ${quote(name)}: ${text}`, entity: { type: 'instance', id } });
    this.writeLog(instance, text);
    if (!problem.isHalted) return;
    const [device, disk] = disks[0] ?? [];
    this.events.lifecycle(
      eventOf(undefined, 'instance-paused', instance, { cause: problem.kind, device, pool: disk?.['pool'], reason: text }),
    );
    this.waiting.get(id)?.();
  }

  private clear(id: number): void {
    clearInterval(this.known.get(id)?.retries);
    if (this.known.delete(id)) this.warnings.resolve({ kind: 'guestFailing', entity: { type: 'instance', id } });
  }

  /** Only QEMU's own attempt tells whether a write fits: quotas and thin pools have no common measure of free space. */
  private retry(id: number): void {
    // A snapshot or a move relies on a guest that does not write, and a user may have paused it.
    if (this.runtime.isBusy(id) || this.runtime.isFrozen(id)) return;
    const attempt = async (): Promise<void> => {
      const instance = this.store.readNow((view) => findInstanceById(view, id));
      if (instance !== undefined && this.isHalted(id)) await this.resume(instance);
    };
    this.runtime
      .exclusive(id, 'freeze', attempt)
      .catch((error: unknown) => this.log.debug({ err: error, instance: id }, 'could not resume a VM; retrying'));
  }

  /** Stock clients show the cause only there, with `incus info --show-log`. */
  private writeLog(instance: InstanceRecord, text: string): void {
    const write = async (): Promise<void> => {
      const path = (await this.runtime.driver(instance.type).logFiles(driverRef(instance))).get('qemu.log');
      if (path !== undefined) await appendFile(path, `${clock.timestamp()} incusd: ${text}\n`);
    };
    write().catch((error: unknown) => this.log.warn({ err: error, instance: instance.name }, 'could not write to the log of a VM'));
  }
}

function describe({ kind, isHalted, reason }: GuestProblem, disk: string): string {
  const detail = reason === undefined ? '' : ` (${reason})`;
  const state = isHalted ? 'The VM is paused' : 'The guest got an I/O error';
  const then = isHalted ? ', and the VM resumes by itself. "incus stop --force" ends it' : '';
  const restart = 'Restart it with "incus restart --force"';
  switch (kind) {
    case 'no-space':
      return `${state} because the storage of ${disk} is full${detail}. Free space or raise the quota${then}`;
    case 'io-error':
      return `${state} because ${disk} failed on the host${detail}. Repair the storage${then}`;
    case 'panic':
      return `The kernel of the guest panicked. ${isHalted ? restart : 'See "incus console --show-log"'}`;
    case 'watchdog':
      return `The watchdog of the guest expired. ${isHalted ? restart : 'See "incus console --show-log"'}`;
    case 'crash':
      return `QEMU paused the VM after an internal error. ${restart}`;
    case 'unresponsive':
      return 'QEMU does not respond: the storage of the VM may be full or out of reach. "incus stop --force" ends the VM';
  }
}
