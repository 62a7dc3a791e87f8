import { Injectable } from '@nestjs/common';
import { conflict, Fault } from '@incus/base/fault.js';
import { StatusCode, STATUS_NAMES } from '@incus/api/values/envelope.js';
import type { InstanceDriver, InstanceHandle } from '@incus/drivers/instance/driver.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { type InstanceDrivers, InstanceDriversOf } from '../../drivers/instance-drivers.port.js';
import { NbdLock } from '../../volumes/nbd-lock.js';

interface Running {
  readonly handle: InstanceHandle;
  readonly startedAtMs: number;
  /** What the driver was last told it is; unknown for one found again until its first live change. */
  applied: InstanceSpec | undefined;
  frozen: boolean;
  /** It hangs, or its virtual machine has stopped with an error. */
  failing: boolean;
  /** Guest said `ready` over the guest API. */
  ready: boolean;
}

/** What is being done to an instance right now. */
export type Activity =
  | 'start'
  | 'stop'
  | 'restart'
  | 'freeze'
  | 'update'
  | 'delete'
  | 'rename'
  | 'snapshot'
  | 'restore'
  | 'move'
  | 'export'
  /** Its `backup.yaml` is written, in the background. */
  | 'describe';

/** Most things done to an instance take less; stopping and moving it may take minutes. */
const PATIENCE_MS = 5_000;

/**
 * What runs on this member, in memory: found again from the drivers at every start of the daemon.
 *
 * 1. At most one activity changes an instance at a time; the next waits its turn.
 * 2. An instance is in `running` from a successful start until its driver reports it stopped.
 */
@Injectable()
export class InstanceRuntime {
  private readonly running = new Map<number, Running>();
  private readonly turns = new Map<number, Promise<unknown>>();
  private readonly activities = new Map<number, Activity>();
  private readonly nbdLocks = new Map<number, { readonly lock: NbdLock; readonly refused: readonly Activity[] }>();
  private readonly waiting = new Map<number, (() => void)[]>();
  /** Instances that another member has now. Who waited for its turn is told. */
  private readonly departed = new Set<number>();
  /** Instances that the member's fence ended. */
  private readonly fenced = new Set<number>();
  /**
   * Another one whenever others may have taken instances from this member. A start that began before that knows the former
   * one, and is refused however late it comes.
   */
  leaseEpoch = '0';
  /** Waits until a member that has just come back may again run instances that others may start. Does not refuse anything. */
  leaseRenewed: (signal: AbortSignal) => Promise<void> = async () => undefined;
  private readonly listeners = new Set<(id: number) => void>();

  constructor(@InstanceDriversOf private readonly drivers: InstanceDrivers) {}

  /** @throws Fault `not-implemented` for a type no driver runs here. */
  driver(type: string): InstanceDriver {
    const driver = this.drivers.get(type);
    if (driver === undefined) throw new Fault('not-implemented', `Not implemented: instances of type ${type}`);
    return driver;
  }

  get allDrivers(): InstanceDriver[] {
    return [...this.drivers.values()];
  }

  /** Calls `listener` after an instance has started or ended, or its configuration has changed. @returns how to stop that. */
  onChange(listener: (id: number) => void): () => void {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  tellChange(id: number): void {
    for (const listener of this.listeners) listener(id);
  }

  /** Runs `work` when everything asked of this instance before is done. */
  async exclusive<T>(id: number, activity: Activity, work: () => Promise<T>): Promise<T> {
    const before = this.turns.get(id) ?? Promise.resolve();
    const turn = before.then(async () => {
      if (this.departed.has(id)) throw conflict('The instance has moved to another member');
      this.activities.set(id, activity);
      try {
        if (this.nbdLocks.get(id)?.refused.includes(activity)) await this.requireNoNbd(id);
        return await work();
      } finally {
        this.activities.delete(id);
      }
    });
    const settled = turn.catch(() => undefined);
    this.turns.set(id, settled);
    void settled.then(() => {
      if (this.turns.get(id) === settled) this.turns.delete(id);
    });
    return turn;
  }

  /**
   * As {@link exclusive}, for those who cannot wait as long as it takes.
   *
   * @throws Fault `internal` in the contract's words when the turn does not come within `patienceMs`; `work` never runs then.
   */
  async exclusiveSoon<T>(id: number, activity: Activity, work: () => Promise<T>, patienceMs = PATIENCE_MS): Promise<T> {
    let begun = false;
    let given: Fault | undefined;
    const turn = this.exclusive(id, activity, async () => {
      if (given !== undefined) throw given;
      begun = true;
      return work();
    });
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<never>((_resolve, reject) => {
      timer = setTimeout(() => {
        if (begun) return;
        // Writing backup.yaml is short background work, so the request keeps waiting instead of failing.
        if (this.activities.get(id) === 'describe') return void timer?.refresh();
        given = new Fault('internal', `Instance is busy running a "${this.activities.get(id) ?? activity}" operation`);
        reject(given);
      }, patienceMs);
    });
    try {
      return await Promise.race([turn, late]);
    } finally {
      clearTimeout(timer);
    }
  }

  /** Refuses these activities until the lock is released. Called within the instance's turn. */
  lockForNbd({ id, name }: Pick<InstanceRecord, 'id' | 'name'>, refused: readonly Activity[]): NbdLock {
    const lock = new NbdLock(`Instance "${name}"`);
    this.nbdLocks.set(id, { lock, refused });
    void lock.released.then(() => this.nbdLocks.delete(id));
    return lock;
  }

  /** @throws Fault `conflict` while an NBD client is connected to a disk of the instance */
  async requireNoNbd(id: number): Promise<void> {
    await this.nbdLocks.get(id)?.lock.requireReleased();
  }

  /** Whether something is being done to the instance, or waits for its turn. */
  isBusy(id: number): boolean {
    return this.turns.has(id);
  }

  /** Resolves when everything asked of the instance so far is done, whatever came of it. */
  async untilFree(id: number): Promise<void> {
    await this.turns.get(id);
  }

  /** The instance is another member's from now on. Called within its turn. */
  depart(id: number): void {
    this.departed.add(id);
  }

  /** It comes from another member. */
  arrive(id: number): void {
    this.departed.delete(id);
  }

  noteFenced(id: number): void {
    this.fenced.add(id);
  }

  /** Those that ended because this member had lost its cluster: asked for once. */
  takeFenced(): readonly number[] {
    const ids = [...this.fenced];
    this.fenced.clear();
    return ids;
  }

  activity(id: number): Activity | undefined {
    return this.activities.get(id);
  }

  /** @param applied Undefined for an instance that was found again. */
  started(id: number, handle: InstanceHandle, startedAtMs: number, applied: InstanceSpec | undefined): void {
    this.running.set(id, {
      handle,
      startedAtMs,
      applied,
      frozen: false,
      failing: (handle.isUnresponsive ?? handle.isFailing) === true,
      ready: false,
    });
    this.tellChange(id);
  }

  /** What a running instance is like, which may lag behind its configuration. */
  applied(id: number): InstanceSpec | undefined {
    return this.running.get(id)?.applied;
  }

  setApplied(id: number, spec: InstanceSpec): void {
    const running = this.running.get(id);
    if (running !== undefined) running.applied = spec;
  }

  setFrozen(id: number, frozen: boolean): void {
    const running = this.running.get(id);
    if (running !== undefined) running.frozen = frozen;
  }

  setFailing(id: number, failing: boolean): void {
    const running = this.running.get(id);
    if (running !== undefined) running.failing = failing;
  }

  isFailing(id: number): boolean {
    return this.running.get(id)?.failing ?? false;
  }

  /** As the guest says it, or somebody on its behalf. */
  setReady(id: number, ready: boolean): void {
    const running = this.running.get(id);
    if (running !== undefined) running.ready = ready;
  }

  /** Called when the driver reported the end; wakes whoever waits for it. */
  stopped(id: number): void {
    this.running.delete(id);
    const waiting = this.waiting.get(id) ?? [];
    this.waiting.delete(id);
    for (const wake of waiting) wake();
    this.tellChange(id);
  }

  /** Resolves true once the instance has stopped, false when `timeoutMs` (undefined: forever) passes first. */
  untilStopped(id: number, timeoutMs: number | undefined): Promise<boolean> {
    if (!this.running.has(id)) return Promise.resolve(true);
    return new Promise((resolve) => {
      const timer = timeoutMs === undefined ? undefined : setTimeout(() => resolve(false), timeoutMs);
      const waiting = this.waiting.get(id) ?? [];
      waiting.push(() => {
        clearTimeout(timer);
        resolve(true);
      });
      this.waiting.set(id, waiting);
    });
  }

  handle(id: number): InstanceHandle | undefined {
    return this.running.get(id)?.handle;
  }

  /** @throws Fault `invalid` with the contract's words. */
  requireHandle(id: number): InstanceHandle {
    const handle = this.handle(id);
    if (handle === undefined) throw new Fault('invalid', 'Instance is not running');
    return handle;
  }

  /** Whether it runs, or is being started. */
  isActive(id: number): boolean {
    return this.isRunning(id) || ['start', 'restart'].includes(this.activities.get(id) ?? '');
  }

  /** Whether it runs, or an activity is under way that may have read its configuration to start it. */
  mayRun(id: number): boolean {
    return this.isActive(id) || ['restore', 'move'].includes(this.activities.get(id) ?? '');
  }

  isRunning(id: number): boolean {
    return this.running.has(id);
  }

  isFrozen(id: number): boolean {
    return this.running.get(id)?.frozen ?? false;
  }

  startedAtMs(id: number): number | undefined {
    return this.running.get(id)?.startedAtMs;
  }

  /** The database was exchanged for another: its instances have other keys, and what runs is to be found again. */
  forgetAll(): void {
    const ids = this.runningIds();
    this.running.clear();
    this.departed.clear();
    for (const id of ids) this.tellChange(id);
  }

  runningIds(): number[] {
    return [...this.running.keys()];
  }

  status(instance: Pick<InstanceRecord, 'id'>): { readonly status: string; readonly code: StatusCode } {
    const running = this.running.get(instance.id);
    const code =
      running === undefined
        ? StatusCode.Stopped
        : running.failing
          ? StatusCode.Error
          : running.frozen
            ? StatusCode.Frozen
            : running.ready
              ? StatusCode.Ready
              : StatusCode.Running;
    return { status: STATUS_NAMES[code], code };
  }
}
