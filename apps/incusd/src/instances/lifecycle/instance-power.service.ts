import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, messageOf, notFound } from '@incus/base/fault.js';
import { unreachable } from '@incus/base/invariant.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { keysOfType } from '@incus/api/instances/instance-config.js';
import type { InstanceAction, InstanceStatePut } from '@incus/api/instances/instance-state.js';
import type { InstanceHandle, StopTarget } from '@incus/drivers/instance/driver.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { findInstanceById, type InstanceRecord, patchInstanceConfig, touchInstance } from '@incus/db/repositories/instances.repository.js';
import { socketIdsOf } from '@incus/db/repositories/socket-ids.repository.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../access/caller.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { Log } from '../../log.js';
import { NicAttachments } from '../../networks/nic-attachments.port.js';
import { RefusedWork } from '../../operations/operation.js';
import { InstanceVolumes } from '../../storage/instance-volumes.port.js';
import { LocalStoreOf, StoreOf } from '../../store.port.js';
import { WarningsService } from '../../warnings/warnings.service.js';
import { requireDescribable } from '../listing/backup-description.js';
import { ClusterCpus } from '../placement/cluster-cpus.service.js';
import { EphemeralRemover } from '../core/ephemeral-remover.port.js';
import { IdMaps, isIsolated } from '../id-maps/id-maps.js';
import { eventOf } from '../core/instance-events.js';
import { AutomaticRestarts } from './automatic-restarts.js';
import { type Activity, InstanceRuntime } from '../core/instance-runtime.js';
import { idmapJson, interfaces } from '../core/instance-spec.js';
import { InstanceTemplates } from '../guest/instance-templates.js';
import { refuseSharedName, refuseTakenAddresses } from '../devices/nic/nic-conflicts.js';
import { confirmAll, followPorts } from '../devices/nic/nic-reservations.js';
import { StartupSnapshots } from '../core/startup-snapshots.port.js';
import { SavedMemory } from '../guest/saved-state.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { configChanges, hostNaming, READY_KEY, withSocketId, withVolatile } from '../spec/volatile-keys.js';
import { refuseBusyVolumes } from '../devices/host/disk-sources.js';
import { DiskSizes } from '../guest/disk-sizes.js';
import { GuestProblems } from '../guest/guest-problems.js';
import { LostDisksService } from '../guest/lost-disks.service.js';

/** A negative timeout asks for the default. */
const STOP_TIMEOUT_MS = 600_000;

/** Between the failure of a request to shut down and the news that the instance ended before, in milliseconds. */
const END_NEWS_MS = 1_000;

/** Time an instance gets when the host goes down and it says nothing itself. */
const HOST_SHUTDOWN_TIMEOUT_S = '30';

/** Time for a clean shutdown when the member ends, in milliseconds; 0: none. */
export const hostShutdownMs = (instance: Pick<InstanceRecord, 'expandedConfig'>): number =>
  Number(instance.expandedConfig['boot.host_shutdown_timeout'] ?? HOST_SHUTDOWN_TIMEOUT_S) * 1000;

const EMULATED =
  'QEMU emulates the processor, which is many times slower. Switch on VT-x or AMD-V in the firmware, or nested virtualization';
const WITHOUT_KEYS =
  'The variable store of the VM has no keys, so its firmware boots unsigned code. Enroll keys, or set security.secureboot=false';

/** Why an instance ended, as far as we had a part in it; decides which event tells of it. */
type StopCause = 'stop' | 'shutdown';

interface StartOptions {
  readonly action?: string;
  readonly isStateful?: boolean;
  /** Takes the place of the boot, for a VM that comes by live migration. */
  readonly arrive?: (spec: InstanceSpec) => Promise<InstanceHandle>;
}

type RecordStop = (instance: InstanceRecord) => Promise<void>;

interface Ending {
  readonly force: boolean;
  readonly timeoutMs: number;
  /** Ends the wait for a clean shutdown. The guest may still follow the request. */
  readonly signal?: AbortSignal;
}

/** Whether the change waits for a clean shutdown. */
const waitsForGuest = ({ action, force, stateful }: InstanceStatePut): boolean =>
  !force && (action === 'restart' || (action === 'stop' && !stateful));

/** Starts, stops, freezes; keeps the stored state in step with what really runs. */
@Injectable()
export class InstancePowerService {
  /** Instances whose end we asked for, with how. The rest ended by themselves. */
  private readonly causes = new Map<number, StopCause>();
  /** What kills instances that are shutting down now. */
  private readonly shutdowns = new Map<number, () => Promise<void>>();
  /** By instance: kills it for a forced stop or restart that waits, if that ends what is being done to it. */
  private readonly impatient = new Map<number, () => void>();
  /** How the ends of instances are recorded that are killed while something else is being done to them. */
  private readonly records = new Map<number, RecordStop>();
  /** Ends being recorded; a start waits for them. */
  private readonly cleanups = new Map<number, Promise<void>>();
  private readonly restarts = new AutomaticRestarts();

  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
    @Inject(SavedMemory) private readonly memory: SavedMemory,
    @Inject(ClusterCpus) private readonly cpus: ClusterCpus,
    @Inject(InstanceTemplates) private readonly templates: InstanceTemplates,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @NicAttachments private readonly networks: NicAttachments,
    @EphemeralRemover private readonly ephemeral: EphemeralRemover,
    @StartupSnapshots private readonly snapshots: StartupSnapshots,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Inject(GuestProblems) private readonly problems: GuestProblems,
    @Inject(LostDisksService) private readonly lostDisks: LostDisksService,
    @Inject(DiskSizes) private readonly sizes: DiskSizes,
    @Log private readonly log: Log,
  ) {}

  /** @throws Fault `invalid` for what the current status does not allow; checked before any operation is made. */
  check(put: InstanceStatePut, instances: readonly InstanceRecord[]): InstanceAction {
    const action = asAction(put.action);
    if (action !== 'stop' && this.thisMember.isEvacuated) throw new Fault('forbidden', 'Cluster member is evacuated');
    if (put.stateful && (action === 'start' || action === 'stop')) for (const instance of instances) this.memory.require(instance, action);
    return action;
  }

  /** Whether a change of all instances means this one: those already there are left alone. */
  concerns(instance: InstanceRecord, put: InstanceStatePut): boolean {
    const running = this.runtime.isRunning(instance.id);
    const frozen = this.runtime.isFrozen(instance.id);
    switch (asAction(put.action)) {
      case 'start':
        return !running;
      case 'stop':
      case 'restart':
        return running;
      case 'freeze':
        return running && !frozen;
      case 'unfreeze':
        return frozen || this.problems.isHalted(instance.id);
      default:
        return false;
    }
  }

  /** Whether the caller may cancel the change. */
  isCancellable(put: InstanceStatePut, instances: readonly InstanceRecord[]): boolean {
    // The guest has the request by then, and an ephemeral instance that powers off by itself is deleted.
    if (put.action === 'restart' && instances.some(({ ephemeral }) => ephemeral)) return false;
    return waitsForGuest(put) && instances.some(({ id }) => this.runtime.isActive(id));
  }

  /** Description of the operation that carries out an action. */
  describe(put: InstanceStatePut): string {
    const words: Readonly<Record<InstanceAction, string>> = {
      start: 'Starting instance',
      stop: 'Stopping instance',
      restart: 'Restarting instance',
      freeze: 'Freezing instance',
      unfreeze: 'Unfreezing instance',
    };
    return words[asAction(put.action)];
  }

  /** All at once; every failure is told. */
  async applyAll(caller: Caller, instances: readonly InstanceRecord[], put: InstanceStatePut, signal: AbortSignal): Promise<void> {
    const results = await Promise.allSettled(instances.map((instance) => this.apply(caller, instance, put, signal)));
    const failures = results.flatMap((result, index) =>
      result.status === 'rejected' ? [`${instances[index]?.name ?? ''}: ${messageOf(result.reason)}`] : [],
    );
    if (failures.length > 0) throw new Fault('internal', failures.join('\n'));
  }

  async apply(caller: Caller | undefined, given: InstanceRecord, put: InstanceStatePut, signal: AbortSignal): Promise<void> {
    const action = asAction(put.action);
    const timeoutMs = put.force ? 0 : put.timeout < 0 ? STOP_TIMEOUT_MS : put.timeout * 1000;
    const activity = action === 'unfreeze' ? 'freeze' : action;
    const isForced = put.force && (action === 'stop' || action === 'restart');
    const record = (instance: InstanceRecord): Promise<void> => this.recordStop(caller, instance, 'stop');
    // Before the wait for its turn: the request that has it may hang as well.
    if (waitsForGuest(put) && this.runtime.isFailing(given.id) && this.problems.textOf(given.id) !== undefined)
      await this.requireRecovery(given);
    await this.inTurnWithin(given, { activity, graceMs: isForced ? 0 : undefined, record }, async (cut) => {
      const isRunning = this.runtime.isRunning(given.id);
      // What was cut short has come to the same. The end of an ephemeral instance has removed it.
      if (cut !== undefined && (action === 'stop' ? !isRunning : isRunning && cut === 'restart')) return;
      const instance = await this.current(given);
      switch (action) {
        case 'start':
          return this.start(caller, instance, signal, { isStateful: put.stateful });
        case 'stop':
          return put.stateful
            ? this.stopStateful(caller, instance, signal)
            : this.stop(caller, instance, { force: put.force, timeoutMs, signal });
        case 'restart':
          if (!isRunning && cut === undefined) throw new RefusedWork('The instance is already stopped');
          return this.restart(caller, instance, { force: put.force, timeoutMs, signal });
        case 'freeze':
          return this.freeze(caller, instance);
        case 'unfreeze':
          return this.unfreeze(caller, instance);
        default:
          return unreachable(action, 'action');
      }
    });
  }

  /** The user may just have made room. @throws Fault `invalid` when the guest still cannot shut down */
  private async requireRecovery(instance: InstanceRecord): Promise<void> {
    const { id } = instance;
    if (
      this.problems.isHalted(id) &&
      !this.runtime.isBusy(id) &&
      (await this.runtime.exclusive(id, 'freeze', () => this.problems.resume(instance)))
    )
      return;
    throw this.problems.refusal(instance, 'shut down');
  }

  /** Must be called inside the instance's turn. */
  async start(
    caller: Caller | undefined,
    given: InstanceRecord,
    signal: AbortSignal,
    { action = 'instance-started', isStateful = false, arrive }: StartOptions = {},
  ): Promise<void> {
    await this.cleanups.get(given.id);
    if (this.specs.isShared(given)) await this.runtime.leaseRenewed(signal);
    const { leaseEpoch } = this.runtime;
    if (this.local.hasVolumeIntent(given, 'departure')) throw new Fault('unavailable', 'The instance is being moved');
    if (this.runtime.isFrozen(given.id)) return this.unfreeze(caller, given);
    if (this.runtime.isRunning(given.id)) throw new Fault('invalid', 'The instance is already running');
    this.store.readNow((view) => requireDescribable(view, given));
    await this.lostDisks.recordEjected(given.id);
    const instance = await this.withVolatile(given);
    // Of two that do not run the older one may start: a copy must not keep the original down.
    const isRival = ({ id }: InstanceRecord): boolean => id < instance.id || this.runtime.isRunning(id);
    // One that has run so before may go on.
    const isFirst = (instance.config['volatile.last_state.power'] ?? '') === '';
    this.store.readNow((view) => {
      refuseTakenAddresses(view, instance, isRival, () => 'start');
      refuseSharedName(view, instance, () => (isFirst ? 'start' : undefined));
      refuseBusyVolumes(view, instance, ({ id = 0, nodeId, config }) =>
        nodeId === instance.nodeId ? this.runtime.isActive(id) : config['volatile.last_state.power'] === 'RUNNING',
      );
    });
    await this.volumes.reach(this.specs.volumeOf(instance));
    await this.sizes.reconcileRoot(instance.id, { overrides: false });
    const spec = await this.specs.complete(instance, leaseEpoch);
    const driver = this.runtime.driver(instance.type);
    // Nothing to undo: names and addresses are the instance's, whether it runs or not.
    await confirmAll(this.networks, instance);
    await followPorts(this.networks, undefined, instance);
    await this.volumes.setOwner(this.specs.volumeOf(instance), this.idMaps.rootUid(instance.type, instance.expandedConfig));
    await this.templates.applyPending(instance, spec);
    if (arrive === undefined) await this.snapshots.beforeStart(caller, instance, signal);
    if (!isStateful) await this.memory.drop(instance, spec);
    const started =
      arrive?.(spec) ??
      (isStateful ? this.memory.start(instance, spec, signal) : driver.start(await this.cpus.withModel(instance, spec), signal));
    const handle = await started.catch(async (error: unknown) => {
      // A refusal says everything; the log is of an earlier start then.
      if (error instanceof Fault && error.kind !== 'internal') throw error;
      const reason = await driver.lastFailure(spec).catch((cause: unknown) => `its log cannot be read: ${messageOf(cause)}`);
      const message = messageOf(error);
      throw new Fault('internal', message.includes(reason) ? message : `${message}: ${reason}`, {}, { cause: error });
    });
    this.runtime.started(instance.id, handle, Date.now(), spec);
    await this.recordStart(caller, instance, action);
    if (instance.type === 'virtual-machine') this.warnings.resolve({ kind: 'diskReleased', entity: { type: 'instance', id: instance.id } });
    const warning = { kind: 'softwareEmulation', entity: { type: 'instance', id: instance.id } } as const;
    if (handle.isEmulated === true) this.warnings.report({ ...warning, message: EMULATED });
    else if (handle.isEmulated === false) this.warnings.resolve(warning);
    const keys = { ...warning, kind: 'secureBootWithoutKeys' } as const;
    if (handle.lacksSecureBootKeys === true) this.warnings.report({ ...keys, message: WITHOUT_KEYS });
    else if (handle.lacksSecureBootKeys === false) this.warnings.resolve(keys);
  }

  private async recordStart(caller: Caller | undefined, instance: InstanceRecord, action: string): Promise<void> {
    const map = idmapJson(this.idMaps.of(instance.type, instance.expandedConfig));
    await this.store.transaction(async (tx) => {
      await touchInstance(tx, instance.id, new Date().toISOString());
      const keys = {
        'volatile.last_state.power': 'RUNNING',
        'volatile.idmap.current': map,
        'volatile.idmap.next': map,
        'volatile.last_state.idmap': '[]',
        'volatile.apply_template': '',
        // Being ready is said anew after every start.
        ...(action === 'instance-restarted' ? { [READY_KEY]: 'false' } : {}),
        ...Object.fromEntries(this.specs.known(instance).nics.map((nic) => [`volatile.${nic.device}.host_name`, nic.hostName])),
      };
      patchInstanceConfig(tx, instance.id, keysOfType(instance.type, keys));
      tx.emit(eventOf(caller, action, instance));
    });
  }

  /**
   * Chooses host interface names for this start, stored together with the fact that it runs. What its devices lack
   * otherwise, such as the address of an interface that a profile brought, is stored at once: it stays.
   */
  private async withVolatile(given: InstanceRecord): Promise<InstanceRecord> {
    const current = await this.current(given);
    const complete = this.store.readNow((view) => withSocketId(withVolatile(view, current), () => socketIdsOf(view, current.nodeId)));
    const changes = configChanges(current.config, complete.config);
    if (Object.keys(changes).length > 0) await this.store.transaction(async (tx) => patchInstanceConfig(tx, current.id, changes));
    return this.specs.withHostNames(await this.withOwnIds(complete), this.store.readNow(hostNaming), () => undefined);
  }

  /** An isolated instance has ids that no other one on this member has. */
  private async withOwnIds(instance: InstanceRecord): Promise<InstanceRecord> {
    const { id, type, config, expandedConfig } = instance;
    if (!isIsolated(type, expandedConfig) && (config['volatile.idmap.base'] ?? '0') === '0') return instance;
    const ids = await this.store.transaction(async (tx) => {
      const own = { 'volatile.idmap.base': String(this.idMaps.baseFor(tx, instance)) };
      const keys = { ...own, 'volatile.idmap.next': idmapJson(this.idMaps.of(type, { ...expandedConfig, ...own })) };
      patchInstanceConfig(tx, id, keys);
      return keys;
    });
    return { ...instance, config: { ...config, ...ids }, expandedConfig: { ...expandedConfig, ...ids } };
  }

  /** What was asked for by a name may have got another one, and the name another owner, while it waited for its turn. */
  private async current({ id }: InstanceRecord): Promise<InstanceRecord> {
    const instance = await this.store.read((view) => findInstanceById(view, id));
    if (instance === undefined) throw notFound('Instance not found');
    if (instance.nodeId !== this.thisMember.id) throw conflict('The instance has moved to another member');
    return instance;
  }

  private async stop(caller: Caller | undefined, instance: InstanceRecord, how: Ending): Promise<void> {
    if (!this.runtime.isRunning(instance.id)) throw new RefusedWork('The instance is already stopped');
    await this.end(instance, how);
    await this.recordStop(caller, instance, this.causes.get(instance.id) ?? 'stop');
    this.causes.delete(instance.id);
  }

  private async stopStateful(caller: Caller | undefined, instance: InstanceRecord, signal: AbortSignal): Promise<void> {
    if (!this.runtime.isRunning(instance.id)) throw new RefusedWork('The instance is already stopped');
    await this.save(instance, signal);
    await this.recordStop(caller, instance, 'stop');
  }

  /** As {@link end}, and keeps the memory. On failure the instance runs on. */
  private async save(instance: InstanceRecord, signal: AbortSignal): Promise<void> {
    if (this.problems.isHalted(instance.id)) throw this.problems.refusal(instance, 'save its state');
    this.causes.set(instance.id, 'stop');
    try {
      const ended = this.runtime.untilStopped(instance.id, undefined);
      await this.memory.stop(instance, signal);
      await ended;
    } finally {
      this.causes.delete(instance.id);
    }
  }

  /** Ends the instance's processes; recording the end is the caller's. */
  private async end(instance: InstanceRecord, how: Ending): Promise<void> {
    const driver = this.runtime.driver(instance.type);
    const spec = this.specs.known(instance);
    how.signal?.throwIfAborted();
    if (!how.force && this.problems.isHalted(instance.id)) throw this.problems.refusal(instance, 'shut down');
    this.causes.set(instance.id, how.force ? 'stop' : 'shutdown');
    try {
      if (how.force) {
        const ended = this.runtime.untilStopped(instance.id, STOP_TIMEOUT_MS);
        await driver.kill(spec);
        await ended;
        return;
      }
      const ended = this.runtime.untilStopped(instance.id, how.timeoutMs === 0 ? STOP_TIMEOUT_MS : how.timeoutMs);
      this.shutdowns.set(instance.id, () => driver.kill(spec));
      const asked = this.requestShutdown(instance).catch(async (error: unknown) => {
        if (!(await this.runtime.untilStopped(instance.id, END_NEWS_MS))) throw error;
      });
      // A forced stop may be waiting behind this one.
      this.impatient.get(instance.id)?.();
      // One that hangs does not even take the request.
      if (!(await this.unlessInterrupted(instance, Promise.race([ended, asked.then(() => ended)]), how.signal)))
        throw new Fault(
          'internal',
          `Failed shutting down instance, status is "${this.runtime.status(instance).status}": context deadline exceeded`,
        );
    } catch (error) {
      this.causes.delete(instance.id);
      throw error;
    } finally {
      this.shutdowns.delete(instance.id);
    }
  }

  /** @throws Fault when the caller cancels, or the VM is halted, before the instance has ended */
  private async unlessInterrupted(instance: InstanceRecord, ended: Promise<boolean>, signal: AbortSignal | undefined): Promise<boolean> {
    let interrupt = (_fault: Fault): void => undefined;
    const interrupted = new Promise<Fault>((resolve) => (interrupt = resolve));
    const cancel = (): void => interrupt(new Fault('invalid', 'The wait for the shutdown was cancelled. The instance may still shut down'));
    signal?.addEventListener('abort', cancel);
    const stopListening = this.problems.onHalt(instance.id, () => interrupt(this.problems.refusal(instance, 'shut down')));
    try {
      const outcome = await Promise.race([ended, interrupted]);
      if (typeof outcome === 'boolean') return outcome;
      if (this.runtime.isRunning(instance.id)) throw outcome;
      return true;
    } finally {
      stopListening();
      signal?.removeEventListener('abort', cancel);
    }
  }

  private async requestShutdown(instance: InstanceRecord): Promise<void> {
    const driver = this.runtime.driver(instance.type);
    const spec = this.specs.known(instance);
    if (this.runtime.isFrozen(instance.id)) {
      await driver.unfreeze(spec);
      this.runtime.setFrozen(instance.id, false);
    }
    await driver.requestShutdown(spec);
  }

  /**
   * The host goes down: a clean shutdown within the instance's own time, then the hard way. The instance keeps being one
   * that runs, so that the next start of the daemon starts it.
   */
  async stopForHost(instance: InstanceRecord): Promise<void> {
    const action = instance.expandedConfig['boot.host_shutdown_action'];
    const graceMs = action === 'force-stop' ? 0 : hostShutdownMs(instance);
    const record = (ended: InstanceRecord): Promise<void> => this.recordStop(undefined, ended, 'shutdown', 'RUNNING');
    await this.inTurnWithin(instance, { activity: 'stop', graceMs, record }, async () => {
      if (!this.runtime.isRunning(instance.id)) return;
      if (action === 'stateful-stop' && !this.runtime.isFailing(instance.id))
        await this.save(instance, AbortSignal.timeout(STOP_TIMEOUT_MS)).catch((error: unknown) =>
          this.log.warn({ err: error, instance: instance.name }, 'could not save the memory of an instance; shutting it down'),
        );
      if (this.runtime.isRunning(instance.id)) await this.endWithin(instance, graceMs);
      await record(instance);
    });
  }

  /**
   * The member is emptied, or has lost its cluster: the instance ends and is to run again, here or elsewhere. Also an
   * ephemeral one, which only ends for good when somebody ends it. Safe to repeat.
   *
   * @param graceMs Time for a clean shutdown before the kill; 0 kills at once.
   */
  async stopToMove(caller: Caller | undefined, given: InstanceRecord, graceMs: number): Promise<void> {
    const record = (ended: InstanceRecord): Promise<void> => this.recordStop(caller, { ...ended, ephemeral: false }, 'shutdown', 'RUNNING');
    await this.inTurnWithin(given, { activity: 'stop', graceMs, record }, async () => {
      const instance = await this.current(given);
      if (!this.runtime.isRunning(instance.id)) return;
      await this.endWithin(instance, graceMs);
      await record(instance);
    });
  }

  /** As {@link stopToMove}, and keeps the memory. On failure the instance runs on. */
  async saveToEvacuate(caller: Caller | undefined, given: InstanceRecord, signal: AbortSignal): Promise<void> {
    await this.runtime.exclusive(given.id, 'stop', async () => {
      const instance = await this.current(given);
      if (!this.runtime.isRunning(instance.id)) return;
      await this.save(instance, signal);
      await this.recordStop(caller, { ...instance, ephemeral: false }, 'stop', 'RUNNING');
    });
  }

  /** With its host, or after an evacuation. An instance with saved memory continues from there. */
  async startAgain(caller: Caller | undefined, instance: InstanceRecord, signal: AbortSignal): Promise<void> {
    const stateful = this.memory.has(instance) && isTrue(instance.expandedConfig['migration.stateful']);
    return this.apply(caller, instance, { action: 'start', timeout: -1, force: false, stateful }, signal);
  }

  /**
   * Runs `work` when nothing else is being done to the instance. If another request is shutting it down cleanly, or if it hangs, this
   * waits for `graceMs` and then kills it.
   *
   * @param work Gets the activity that this has cut short.
   */
  private async inTurnWithin(
    instance: InstanceRecord,
    how: { readonly activity: Activity; readonly graceMs: number | undefined; readonly record: RecordStop },
    work: (cut: Activity | undefined) => Promise<void>,
  ): Promise<void> {
    const { id } = instance;
    let cut: Activity | undefined;
    let killing: Promise<void> | undefined;
    const end = (): void => {
      const isHanging = this.runtime.isFailing(id) && this.runtime.activity(id) !== undefined;
      const kill = this.shutdowns.get(id) ?? (isHanging ? () => this.killHanging(instance, how.record) : undefined);
      // Several clean restarts may be ahead, and each is cut short.
      if (kill === undefined || (cut !== undefined && !this.shutdowns.has(id))) return;
      cut = this.runtime.activity(id);
      killing = kill().catch((error: unknown) => this.log.warn({ err: error, instance: id }, 'could not kill an instance'));
    };
    const beginToPress = (): void => {
      this.impatient.set(id, end);
      end();
    };
    const timer = how.graceMs === undefined ? undefined : setTimeout(beginToPress, how.graceMs);
    const stopPressing = (): void => {
      clearTimeout(timer);
      if (this.impatient.get(id) === end) this.impatient.delete(id);
    };
    try {
      await this.runtime.exclusive(id, how.activity, async () => {
        stopPressing();
        await killing;
        await this.cleanups.get(id);
        return work(cut);
      });
    } finally {
      stopPressing();
    }
  }

  private async killHanging(instance: InstanceRecord, record: RecordStop): Promise<void> {
    this.records.set(instance.id, record);
    try {
      await this.runtime.driver(instance.type).kill(this.specs.known(instance));
    } finally {
      this.records.delete(instance.id);
    }
  }

  /** A driver says that a running instance hangs, or works again. */
  onFailing(id: number, isFailing: boolean): void {
    this.runtime.setFailing(id, isFailing);
    if (isFailing) this.impatient.get(id)?.();
  }

  private async endWithin(instance: InstanceRecord, graceMs: number): Promise<void> {
    if (graceMs > 0)
      await this.end(instance, { force: false, timeoutMs: graceMs }).catch((error: unknown) =>
        this.log.warn({ err: error, instance: instance.name }, 'an instance did not shut down cleanly'),
      );
    if (this.runtime.isRunning(instance.id)) await this.end(instance, { force: true, timeoutMs: 0 });
    this.causes.delete(instance.id);
  }

  private async restart(caller: Caller | undefined, instance: InstanceRecord, how: Ending): Promise<void> {
    if (this.runtime.isRunning(instance.id)) await this.interrupt(instance, how);
    // A late cancel must not leave the instance stopped.
    await this.start(caller, instance, new AbortController().signal, { action: 'instance-restarted' });
  }

  /**
   * Ends what runs without recording it, because it is about to be started again: should the daemon die before that, the
   * next one does it. Must be called inside the instance's turn.
   */
  async interrupt(instance: InstanceRecord, how: Ending): Promise<void> {
    await this.end(instance, how);
    this.causes.delete(instance.id);
    await this.runtime.driver(instance.type).release(this.specs.known(instance));
  }

  private async freeze(caller: Caller | undefined, instance: InstanceRecord): Promise<void> {
    if (!this.runtime.isRunning(instance.id)) throw new Fault('invalid', "The instance isn't running");
    if (this.runtime.isFrozen(instance.id)) throw new Fault('invalid', `The ${instance.type} is already frozen`);
    await this.runtime.driver(instance.type).freeze(this.specs.known(instance));
    this.runtime.setFrozen(instance.id, true);
    await this.announce(caller, 'instance-paused', instance);
  }

  private async unfreeze(caller: Caller | undefined, instance: InstanceRecord): Promise<void> {
    if (!this.runtime.isRunning(instance.id)) throw new Fault('invalid', `The ${instance.type} isn't running`);
    if (this.problems.isHalted(instance.id)) {
      this.runtime.setFrozen(instance.id, false);
      if (!(await this.problems.resume(instance))) throw this.problems.refusal(instance, 'resume');
    }
    // The recovery from a halt has an event of its own.
    if (this.problems.takeRecovered(instance.id) && !this.runtime.isFrozen(instance.id)) return;
    if (!this.runtime.isFrozen(instance.id) && !this.runtime.isFailing(instance.id))
      throw new Fault('invalid', `The ${instance.type} is already running`);
    await this.runtime.driver(instance.type).unfreeze(this.specs.known(instance));
    this.runtime.setFrozen(instance.id, false);
    await this.announce(caller, 'instance-resumed', instance);
  }

  private announce(caller: Caller | undefined, action: string, instance: InstanceRecord): Promise<void> {
    return this.store.transaction(async (tx) => tx.emit(eventOf(caller, action, instance)));
  }

  /** A driver says that an instance ended. Whoever asked for it goes on; otherwise it ended by itself and we clean up. */
  onStopped(id: number, target: StopTarget): void {
    const asked = this.causes.has(id);
    this.runtime.stopped(id);
    if (asked) return;
    if (target === 'fenced') this.runtime.noteFenced(id);
    const cleanup = (target === 'fenced' ? this.releaseOnly(id) : this.endedByItself(id, target))
      .catch((error: unknown) => this.log.error({ err: error, instance: id }, 'could not clean up after a stopped instance'))
      .finally(() => this.cleanups.delete(id));
    this.cleanups.set(id, cleanup);
  }

  /** What becomes of it is for the cluster to say, which cannot be asked now. */
  private async releaseOnly(id: number): Promise<void> {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    if (instance !== undefined) await this.runtime.driver(instance.type).release(this.specs.known(instance));
  }

  private async endedByItself(id: number, target: StopTarget): Promise<void> {
    const record = this.records.get(id);
    const instance = await this.store.read((view) => findInstanceById(view, id));
    if (instance === undefined) return;
    if (instance.nodeId !== this.thisMember.id) return this.releaseOnly(id);
    if (record !== undefined) return record(instance);
    const isOver = target === 'stop' && !(isTrue(instance.expandedConfig['boot.autorestart']) && this.restarts.allow(id, Date.now()));
    if (isOver) return this.recordStop(undefined, instance, 'shutdown');
    await this.runtime.driver(instance.type).release(this.specs.known(instance));
    void this.runtime
      .exclusive(id, 'restart', () => this.start(undefined, instance, new AbortController().signal, { action: 'instance-restarted' }))
      .catch((error: unknown) => this.log.error({ err: error, instance: instance.name }, 'could not restart an instance automatically'));
  }

  /** Host side and stored state after an end. An ephemeral instance goes with it. */
  async recordStop(caller: Caller | undefined, instance: InstanceRecord, cause: StopCause, power = 'STOPPED'): Promise<void> {
    await this.runtime.driver(instance.type).release(this.specs.known(instance));
    const event = eventOf(caller, cause === 'stop' ? 'instance-stopped' : 'instance-shutdown', instance);
    const isOurs = (await this.store.read((view) => findInstanceById(view, instance.id)))?.nodeId === this.thisMember.id;
    if (!isOurs) return;
    // The contract tells of the end last, when the instance is already gone.
    const removal = instance.ephemeral ? await settled(this.ephemeral.removeAfterStop(caller, instance)) : undefined;
    if (removal?.status === 'fulfilled') return this.store.transaction(async (tx) => tx.emit(event));
    await this.store.transaction(async (tx) => {
      if (findInstanceById(tx, instance.id)?.nodeId !== this.thisMember.id) return;
      const nics = interfaces(instance.expandedDevices);
      patchInstanceConfig(tx, instance.id, {
        'volatile.last_state.power': power,
        [READY_KEY]: 'false',
        ...Object.fromEntries(nics.map(([device]) => [`volatile.${device}.host_name`, ''])),
      });
      tx.emit(event);
    });
    // It could not be removed, but it did stop, and that is known now.
    if (removal !== undefined) throw removal.reason;
  }
}

async function settled(work: Promise<void>): Promise<PromiseSettledResult<void>> {
  const [result] = await Promise.allSettled([work]);
  return result;
}

function asAction(text: string): InstanceAction {
  const actions: readonly InstanceAction[] = ['start', 'stop', 'restart', 'freeze', 'unfreeze'];
  const action = actions.find((known) => known === text);
  if (action === undefined) throw new Fault('invalid', `Unknown action: '${text}'`);
  return action;
}
