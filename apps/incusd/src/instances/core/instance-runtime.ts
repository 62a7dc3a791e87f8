import { Injectable, Inject } from '@nestjs/common';
import { conflict, Fault, notFound } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { coded } from '@incus/base/standard-refusal.js';
import { StatusCode, STATUS_NAMES } from '@incus/api/values/envelope.js';
import type { InstanceDriver, InstanceHandle } from '@incus/drivers/instance/driver.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { pendingPromotions } from '@incus/db/repositories/replication/shared-volumes.js';
import { OrderedLocks } from '../../core/changes/ordered-locks.js';
import { clock } from '../../core/clock.js';
import { type InstanceDrivers, InstanceDriversOf } from '../drivers/instance-drivers.port.js';
import { type DiskReader, NbdLock } from '../../core/changes/nbd-lock.js';
import { PendingEnds } from './pending-ends.js';
import { RunningExports } from './running-exports.js';
import type { Trial } from './trial.js';
import { Journal } from '../../core/changes/journal.js';
import { LOCK_TIMEOUT_MS, lockWait } from '../../core/changes/lock-wait.js';
import { dependentsSubject, instanceSubject } from '../../core/changes/records.js';
import { Recovery } from '../../core/changes/recovery.js';
import { instanceMoved } from '../../core/member/instance-moved.js';
import { StoreOf } from '../../core/store.port.js';
import { type Disk, disksOf, silenceOf, untilStalled } from '../../core/stalls.js';

/** A request to a guest that has just ended can fail this long before the driver reports the end. */
export const END_REPORT_MS = 1_000;

interface Running {
  readonly handle: InstanceHandle;
  readonly startedAtMs: number;
  /** The spec that the driver last applied. Undefined after a restart of the daemon, until the first live update. */
  applied: InstanceSpec | undefined;
  frozen: boolean;
  /** The instance hangs, or its VM has stopped with an error. */
  failing: boolean;
  /** The guest has reported `ready` over the guest API. */
  ready: boolean;
}

/** The operation that holds the lock of an instance. */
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
  /** The daemon writes `backup.yaml` in the background, or begins an export. */
  | 'describe';

/** These interrupt a backup or replication that reads the instance's disks, instead of being refused. */
const URGENT: readonly Activity[] = ['start', 'restart', 'delete', 'move'];

/** These may end what other work has begun, so they also wait for a holder whose disk is stalled. */
const CONCLUDING: readonly Activity[] = ['stop', 'freeze', 'move'];

/** These replace or remove the files that an export reads. */
const REPLACING: readonly Activity[] = ['restore', 'delete', 'move'];

/**
 * Whether taking the lock recovers the instance's pending changes. A stop must work while the pool is silent. A start and a move
 * recover when they reach the volume, after the guest has stopped. A deletion does not depend on recovery.
 */
const RECOVERS: Readonly<Record<Activity, boolean>> = {
  ...{ update: true, rename: true, snapshot: true, restore: true, export: true },
  ...{ start: false, stop: false, restart: false, freeze: false, delete: false, move: false, describe: false },
};

export interface LockOptions {
  /** A limit on the wait for the lock. */
  readonly timeoutMs?: number;
  /** Ends that wait. */
  readonly signal?: AbortSignal | undefined;
  /** The work changes only the configuration, and must run while the pool is silent or a recovery fails. */
  readonly leavesFiles?: boolean;
}

/**
 * The in-memory state of the instances on this member. Each start of the daemon rebuilds it from the drivers.
 *
 * 1. At most one activity changes an instance at a time; the next waits for the lock.
 * 2. An instance is in `running` from a successful start until its driver reports it stopped.
 */
@Injectable()
export class InstanceRuntime {
  private readonly running = new Map<number, Running>();
  private readonly locks = new OrderedLocks<number>('instance');
  private readonly activities = new Map<number, Activity>();
  private readonly nbdLocks = new Map<number, { readonly lock: NbdLock; readonly refused: readonly Activity[] }>();
  private readonly waiting = new Map<number, (() => void)[]>();
  /** Instances that have moved to a different member. Requests that were waiting for the lock are repeated there. */
  private readonly departed = new Set<number>();
  /** Held for a whole move, which takes and releases the instance's lock. */
  private readonly moves = new Locks<number>();
  /** Held for work that a later move must not overtake. */
  private readonly beforeMoves = new Locks<number>();
  /** Instances that were stopped by fencing. */
  private readonly fenced = new Set<number>();
  /** Instances that the fence keeps frozen until this member has its lease again. */
  readonly frozenByFence = new Set<number>();
  /**
   * Changes whenever other members may have taken over instances of this member. A start that began under an older epoch is refused,
   * however late it reaches the driver.
   */
  leaseEpoch = '0';
  /** Waits until a member that has just rejoined has renewed its lease for instances on shared storage. It never rejects. */
  leaseRenewed: (signal: AbortSignal) => Promise<void> = async () => undefined;
  /** Runs a planned stop after the routes of the instance have stopped sending it requests. */
  whileDrained = (_id: number, stop: () => Promise<void>): Promise<void> => stop();
  /** Called when an instance arrives from a different member. */
  onArrival = (_id: number): void => undefined;
  /** Waits until the ports of an instance that starts on trial are closed. It never rejects. */
  untilGated: (id: number) => Promise<void> = async () => undefined;
  /** Routes send these no requests until the verdict of their stack's update. */
  withClosedRoutes: ReadonlySet<number> = new Set();
  /** Set when the host is about to go down and its instances are being stopped. No instance starts from then on. */
  isHostStopping = false;
  /** Changed only while holding the instance's lock. */
  readonly trials = new Map<number, Trial>();
  /** Stopped instances that the daemon will start once a different one is ready. A start or a stop ends that. */
  readonly awaitingOthers = new Set<number>();
  /** Stopped instances that the daemon will start once a host path is back, with the reason. A start or a stop ends that. */
  readonly awaitingPaths = new Map<number, string>();
  /** Forks of VMs that still have their parent's machine ID. */
  readonly awaitingIdentity = new Set<number>();
  readonly exports = new RunningExports();
  readonly ends = new PendingEnds();
  private readonly listeners = new Set<(id: number) => void>();
  private readonly thawListeners: ((id: number) => void)[] = [];
  private readonly pendingMoves = new Set<{ readonly id: number; readonly toMember: string | undefined }>();

  constructor(
    @InstanceDriversOf private readonly drivers: InstanceDrivers,
    @StoreOf private readonly store: Store,
    @Inject(Journal) private readonly journal: Journal,
    @Inject(Recovery) private readonly recovery: Recovery,
  ) {}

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

  onThaw(listener: (id: number) => void): void {
    this.thawListeners.push(listener);
  }

  tellChange(id: number): void {
    for (const listener of this.listeners) listener(id);
  }

  /**
   * Runs `work` while holding the instance's lock.
   * @throws Fault `internal` with the message of Incus if the wait ends first
   */
  exclusive<T>(
    id: number,
    activity: Activity,
    work: () => Promise<T>,
    { timeoutMs, signal, leavesFiles = false }: LockOptions = {},
  ): Promise<T> {
    const requireSameProject = this.projectGuard(id);
    const locked = async (): Promise<T> => {
      if (this.departed.has(id)) throw instanceMoved(this.moves.untilFree(id));
      requireSameProject();
      this.activities.set(id, activity);
      try {
        const held = this.nbdLocks.get(id);
        const urgent = URGENT.includes(activity) ? activity : undefined;
        if (held?.refused.includes(activity)) await held.lock.requireReleased(urgent);
        if (REPLACING.includes(activity)) await this.exports.requireEnded(id, urgent);
        if (RECOVERS[activity] && !leavesFiles) await this.recover(id);
        return await work();
      } finally {
        this.activities.delete(id);
      }
    };
    const disks = (): Disk[] => disksOf(this.store.readNow((view) => findInstanceById(view, id)));
    const busy = (): Fault | undefined => {
      const holder = this.activities.get(id) ?? activity;
      // Writing backup.yaml is short background work, so the request keeps waiting.
      return holder === 'describe'
        ? undefined
        : (silenceOf(disks()) ?? new Fault('internal', `Instance is busy running a "${holder}" operation`));
    };
    const mayGiveUp = timeoutMs !== undefined || !CONCLUDING.includes(activity);
    return this.locks.run(id, locked, lockWait({ timeoutMs, signal, disks: mayGiveUp ? disks : undefined }, busy));
  }

  /** Like {@link exclusive}, with the usual limit on the wait. */
  exclusiveSoon<T>(id: number, activity: Activity, work: () => Promise<T>, options: LockOptions = {}): Promise<T> {
    return this.exclusive(id, activity, work, { timeoutMs: LOCK_TIMEOUT_MS, ...options });
  }

  forRecovery(id: number, work: () => Promise<void>): Promise<void> {
    const locked = (): Promise<void> => {
      this.activities.set(id, 'update');
      return work().finally(() => this.activities.delete(id));
    };
    return this.locks.run(
      id,
      locked,
      lockWait({ timeoutMs: LOCK_TIMEOUT_MS }, () => conflict('The instance is busy')),
    );
  }

  /** @throws Fault if a change stays pending whose recovery could discard what is written to the instance */
  async recover(id: number): Promise<void> {
    const instance = this.journal.pending().length === 0 ? undefined : this.store.readNow((view) => findInstanceById(view, id));
    if (instance !== undefined) await this.recovery.beforeUse(instanceSubject(instance), dependentsSubject(id));
  }

  /** For uses that hold no lock. Waits for a restore that is in progress. @returns The row that belongs to the files. */
  async beforeUse(instance: InstanceRecord): Promise<InstanceRecord> {
    const { id } = instance;
    const restores = this.trials.has(id) ? [] : this.journal.list('instance-restore', 'instance-update');
    if (!restores.some(({ volume }) => instanceSubject(volume) === instanceSubject(instance))) return instance;
    await this.exclusiveSoon(id, 'update', () => Promise.resolve());
    return this.store.readNow((view) => findInstanceById(view, id)) ?? instance;
  }

  /** Refuses these activities until the lock is released. Called while holding the instance's lock. */
  lockForNbd({ id, name }: Pick<InstanceRecord, 'id' | 'name'>, refused: readonly Activity[], reader?: DiskReader): NbdLock {
    const lock = new NbdLock(`Instance "${name}"`, reader);
    this.nbdLocks.set(id, { lock, refused });
    void lock.released.then(() => this.nbdLocks.delete(id));
    return lock;
  }

  /** Whether an NBD client, a backup or a replication reads a disk of the instance. */
  isLockedForNbd(id: number): boolean {
    return this.nbdLocks.has(id);
  }

  /** @throws Fault `conflict` while an NBD client or a reader has a disk of the instance */
  async requireNoNbd(id: number): Promise<void> {
    await this.nbdLocks.get(id)?.lock.requireReleased();
  }

  /** For a deletion that has locked the instance for its stop. Interrupts backups and exports. @throws Fault as {@link requireNoNbd} */
  async requireUnread(id: number): Promise<void> {
    await this.nbdLocks.get(id)?.lock.requireReleased('delete');
    await this.exports.requireEnded(id, 'delete');
  }

  /** As {@link requireNoNbd}, for readers only. @param urgent See {@link NbdLock.requireReleased}. */
  async requireNoReader(id: number, urgent?: string): Promise<void> {
    const lock = this.nbdLocks.get(id)?.lock;
    if (lock?.reader !== undefined) await lock.requireReleased(urgent);
  }

  /** Whether an activity on the instance is running or waiting. */
  isBusy(id: number): boolean {
    return this.locks.isHeld(id);
  }

  /** Resolves when all work queued so far for the instance has succeeded or failed. */
  untilFree(id: number): Promise<void> {
    return this.locks.untilFree(id);
  }

  /** Waits for the copies of other instances that bring one of its volumes. A promotion holds the lock of the copy's instance. */
  async untilPromoted(instance: InstanceRecord): Promise<void> {
    for (const { instanceId = 0 } of this.store.readNow((view) => pendingPromotions(view, instance)))
      if (instanceId !== instance.id) await this.untilFree(instanceId);
  }

  /** As {@link untilFree}, for the VMs among these instances. @throws Fault `unavailable` if a busy one has a stalled disk */
  async untilVmsFree(ids: readonly number[]): Promise<void> {
    const busy = this.store.readNow((view) => ids.filter((id) => this.isBusy(id)).flatMap((id) => findInstanceById(view, id) ?? []));
    await Promise.all(busy.filter(({ type }) => type === 'virtual-machine').map((vm) => untilStalled(disksOf(vm), this.untilFree(vm.id))));
  }

  /** Runs a whole move after the earlier ones, with its steps outside the lock. Requests that find the instance gone wait for its end. */
  moving(id: number, move: () => Promise<void>, toMember?: string): Promise<void> {
    const pending = { id, toMember };
    this.pendingMoves.add(pending);
    return this.betweenMoves(id, () => this.beforeMoves.untilFree(id).then(move)).finally(() => this.pendingMoves.delete(pending));
  }

  /** Whether there are moves, and all of them keep the instance on this member. */
  movesOnlyWithin(id: number, member: string): boolean {
    const own = [...this.pendingMoves].filter((move) => move.id === id);
    return own.length > 0 && own.every(({ toMember }) => toMember === member);
  }

  async betweenMoves<T>(id: number, work: () => Promise<T>): Promise<T> {
    const requireSameProject = this.projectGuard(id);
    return this.moves.run(id, () => {
      requireSameProject();
      return work();
    });
  }

  /** Call it within {@link betweenMoves}. @param until Must not reject. */
  delayMoves(id: number, until: Promise<void>): void {
    void this.beforeMoves.run(id, () => until);
  }

  /** A request that waits must not follow its instance into a project where the caller may have no rights. @returns The check for after the wait */
  private projectGuard(id: number): () => void {
    const projectNow = (): string | undefined => this.store.readNow((view) => findInstanceById(view, id))?.project;
    const before = this.moves.isHeld(id) ? projectNow() : undefined;
    return () => {
      if (before !== undefined && projectNow() !== before) throw notFound('Instance not found', coded('no-instance'));
    };
  }

  /** Records that the instance has moved to a different member. Called while holding its lock. */
  depart(id: number): void {
    this.departed.add(id);
  }

  /** Records that the instance arrives from a different member. */
  arrive(id: number): void {
    this.departed.delete(id);
    this.onArrival(id);
    // It has been on a different member since the fence stopped it, so its move decides whether it starts.
    this.fenced.delete(id);
  }

  noteFenced(id: number): void {
    this.fenced.add(id);
  }

  /** The instances that were fenced because this member lost its cluster. Each is returned only once. */
  takeFenced(): readonly number[] {
    const ids = [...this.fenced];
    this.fenced.clear();
    return ids;
  }

  activity(id: number): Activity | undefined {
    return this.activities.get(id);
  }

  /** @param applied Undefined for an instance that an earlier daemon started. */
  started(id: number, handle: InstanceHandle, startedAtMs: number, applied: InstanceSpec | undefined): void {
    this.awaitingOthers.delete(id);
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

  /** The configuration that the guest runs with. It differs from the row during an update. */
  asRun(stored: InstanceRecord): InstanceRecord {
    return this.trials.get(stored.id)?.applyTo(stored) ?? stored;
  }

  /** The spec that a running instance has, which may lag behind its configuration. */
  applied(id: number): InstanceSpec | undefined {
    return this.running.get(id)?.applied;
  }

  setApplied(id: number, spec: InstanceSpec): void {
    const running = this.running.get(id);
    if (running !== undefined) running.applied = spec;
  }

  setFrozen(id: number, frozen: boolean): void {
    const running = this.running.get(id);
    if (running === undefined || running.frozen === frozen) return;
    running.frozen = frozen;
    if (!frozen) for (const listener of this.thawListeners) listener(id);
  }

  setFailing(id: number, failing: boolean): void {
    const running = this.running.get(id);
    if (running !== undefined) running.failing = failing;
  }

  isFailing(id: number): boolean {
    return this.running.get(id)?.failing ?? false;
  }

  /** Records the ready state that the guest, or a client on its behalf, has reported. */
  setReady(id: number, ready: boolean): void {
    const running = this.running.get(id);
    if (running !== undefined) running.ready = ready;
  }

  /** Called when the driver reports that the instance has stopped. Wakes the callers that wait for it. */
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
      const timer = timeoutMs === undefined ? undefined : clock.after(timeoutMs, () => resolve(false));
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

  /** @throws Fault `invalid` with the message of Incus */
  requireHandle(id: number): InstanceHandle {
    const handle = this.handle(id);
    if (handle === undefined) throw new Fault('invalid', 'Instance is not running', coded('instance-stopped'));
    return handle;
  }

  /** Whether it runs, or is being started. */
  isActive(id: number): boolean {
    return this.isRunning(id) || this.isStarting(id);
  }

  isStarting(id: number): boolean {
    return ['start', 'restart'].includes(this.activities.get(id) ?? '');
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

  /** Call after the database was replaced: instances have different IDs now, so the running ones must be recovered again. */
  forgetAll(): void {
    const ids = this.runningIds();
    this.running.clear();
    this.departed.clear();
    this.awaitingOthers.clear();
    this.awaitingPaths.clear();
    for (const id of ids) this.tellChange(id);
  }

  runningIds(): number[] {
    return [...this.running.keys()];
  }

  /** Those for which {@link isActive} holds. */
  activeIds(): number[] {
    return [...new Set([...this.running.keys(), ...this.activities.keys()])].filter((id) => this.isActive(id));
  }

  status(instance: Pick<InstanceRecord, 'id'>): { readonly status: string; readonly code: StatusCode } {
    const code = this.statusCode(instance.id);
    return { status: STATUS_NAMES[code], code };
  }

  private statusCode(id: number): StatusCode {
    const running = this.running.get(id);
    if (running === undefined) return StatusCode.Stopped;
    // The QEMU of such a VM does not answer, which is no error.
    if (this.frozenByFence.has(id)) return StatusCode.Frozen;
    if (running.failing) return StatusCode.Error;
    if (running.frozen) return StatusCode.Frozen;
    return running.ready ? StatusCode.Ready : StatusCode.Running;
  }
}
